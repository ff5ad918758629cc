package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	lua "github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// twoUsers gives a server the least memory, and the users ann and bob, who may use all keys and channels.
func twoUsers(c *resp.Config) {
	secret, _ := access.HashPassword("secret", 1)
	policy := &pdpb.AccessPolicy{Enabled: true}
	for _, name := range []string{"ann", "bob"} {
		grants := []*pdpb.Grant{{Read: true, Write: true}, {Channel: true, Read: true}}
		policy.Users = append(policy.Users, &pdpb.User{Name: name, Passwords: []*pdpb.Secret{secret}, Grants: grants})
	}
	c.Guard = guard.Open()
	c.Guard.Enforce(policy)
	c.MaxHeldBytes = resp.MaxCommandBytes
}

func dialAs(t *testing.T, addr, user string) *redistest.Conn {
	t.Helper()
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, "auth "+user+" secret", "+OK")
	return c
}

// longNames returns n names of 4,000 bytes, each after the words of before.
func longNames(n int, before ...string) (args []string) {
	for i := range n {
		args = append(append(args, before...), fmt.Sprintf("%04000d", i))
	}
	return args
}

func TestOneUserCannotTakeAllOfARoutersRoom(t *testing.T) {
	// Each function takes room for n names, and returns the first line of the reply.
	for name, take := range map[string]func(s *blockScene, c *redistest.Conn, n int) string{
		"blocked clients": func(s *blockScene, c *redistest.Conn, n int) string {
			blocked, sent := s.server.Blocked(), s.server.BytesOut()
			c.Send(redistest.Encode(append(append([]string{"blpop"}, longNames(n)...), "0")...))
			s.until("it blocks or is refused", func() bool { return s.server.Blocked() > blocked || s.server.BytesOut() > sent+int64(len("+OK\r\n")) })
			if s.server.Blocked() > blocked {
				return "+blocked"
			}
			return c.Answer()
		},
		"prefixes": func(_ *blockScene, c *redistest.Conn, n int) string {
			return c.Do(append([]string{"client", "tracking", "on", "bcast"}, longNames(n, "prefix")...)...)
		},
		"subscriptions": func(_ *blockScene, c *redistest.Conn, n int) string {
			return c.Do(append([]string{"subscribe"}, longNames(n)...)...)
		},
		"transactions": func(_ *blockScene, c *redistest.Conn, n int) string {
			c.Do("multi")
			return c.Do("echo", strings.Repeat("x", 32<<10+n*n*250))
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s := newBlockScene(t, func(c *resp.Config) {
					twoUsers(c)
					c.Feed = newFakeFeed().follow
				})
				var refusal string
				for _, n := range []int{64, 8, 1} {
					for refusal = "+"; refusal[0] != '-'; {
						refusal = take(s, dialAs(t, s.addr, "ann"), n)
					}
				}
				if !strings.Contains(refusal, "the share of user ann is ") {
					t.Errorf("ann got %q", refusal)
				}
				if got := take(s, dialAs(t, s.addr, "bob"), 16); got[0] == '-' {
					t.Errorf("bob got %q", got)
				}
			})
		})
	}
}

func TestAUserEvictsOnlyItsOwnCursors(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) {
		twoUsers(c)
		c.MaxCursors = 8
	})
	ann, bob := dialAs(t, addr, "ann"), dialAs(t, addr, "bob")
	resptest.Exchange(t, bob, "mset a 1 b 2 c 3", "+OK")
	begin := func(c *redistest.Conn) string { return strings.Split(c.Do("scan", "0", "count", "1"), "\r\n")[2] }
	bobs, anns := begin(bob), begin(ann)
	for range 20 {
		begin(ann)
	}
	if kept, evicted := bob.Do("scan", bobs), ann.Do("scan", anns); kept[0] == '-' || evicted[0] != '-' {
		t.Errorf("bob's cursor gives %q, and ann's first %q", kept, evicted)
	}
}

func TestAUserEvictsOnlyItsOwnScripts(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), twoUsers)
	ann, bob := dialAs(t, addr, "ann"), dialAs(t, addr, "bob")
	for _, add := range []func(source string) []string{
		func(source string) []string { return []string{"eval", source, "0"} },
		func(source string) []string { return []string{"script", "load", source} },
	} {
		bobs, anns := "return 1 --"+add("")[0], "return 2 --"+add("")[0]
		bob.Do(add(bobs)...)
		ann.Do(add(anns)...)
		for i := range 70 {
			ann.Do(add(fmt.Sprint("return ", i, " --", add("")[0], strings.Repeat("x", 500<<10)))...)
		}
		resptest.Exchange(t, bob, "script exists "+lua.SHA([]byte(bobs))+" "+lua.SHA([]byte(anns)), "*2 :1 :0")
	}
}

func TestALoginBeyondTheShareKeepsTheUser(t *testing.T) {
	const maxClients = 64
	s := &tenants{fakeFeed: newFakeFeed(), t: t, guard: guard.Open()}
	s.guard.Enforce(resptest.NamespacePolicy(true))
	s.server, s.addr = s.serve(t, func(c *resp.Config) { c.Guard, c.MaxClients = s.guard, maxClients })
	c := s.dial("clerk")
	for range maxClients {
		if redistest.Dial(t, s.addr).Do("auth", "wiki", "pw") != "+OK\r\n" {
			break
		}
	}
	for range 2 { // the share of wiki shrinks by more than the first connection can free
		s.dial("shop")
	}
	if got := c.Do("auth", "wiki", "pw"); !strings.Contains(got, "namespace wiki has its share") {
		t.Fatalf("the login gets %q", got)
	}
	if got := c.Do("acl", "whoami"); !strings.Contains(got, "clerk") {
		t.Errorf("the user is %q", got)
	}
}
