package sentinel_test

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/sentinel"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var three = []sentinel.Router{
	{RedisAddr: "a:1", SentinelAddr: "a:2"}, {RedisAddr: "b:1", SentinelAddr: "b:2"}, {RedisAddr: "[::1]:1", SentinelAddr: "[::1]:2"},
}

type fixture struct {
	*sentinel.Server
	t       *testing.T
	routers atomic.Pointer[[]sentinel.Router]
}

func start(t *testing.T, g *guard.Guard, self sentinel.Router, routers ...sentinel.Router) *fixture {
	return startWith(t, sentinel.Config{Self: self, Guard: g}, routers)
}

func startWith(t *testing.T, c sentinel.Config, routers []sentinel.Router) *fixture {
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{t: t}
	f.routers.Store(&routers)
	c.Routers = func() (reports []sentinel.Report, current bool) {
		for _, r := range *f.routers.Load() {
			reports = append(reports, sentinel.Report{Router: r})
		}
		return reports, true
	}
	c.AwaitRouters, c.MaxClients = func() {}, 4
	f.Server = sentinel.New(l, c)
	ended := make(chan error)
	go func() { ended <- f.Serve() }()
	t.Cleanup(func() {
		f.Close()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return f
}

// client shows replies as their words, without the lengths.
type client struct {
	*redistest.Conn
	t *testing.T
}

func (f *fixture) dial() client { return client{redistest.Dial(f.t, f.Addr()), f.t} }

func words(reply string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(reply), func(w string) bool { return w[0] == '$' && w != "$-1" }), " ")
}

func (c client) ask(line string) string { return words(c.Do(strings.Fields(line)...)) }

// expect takes pairs of a command and the beginning of its reply.
func (c client) expect(pairs ...string) {
	c.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if got := c.ask(pair[0]); !strings.HasPrefix(got, pair[1]) {
			c.t.Errorf("%.80s: got %q, want %q", pair[0], got, pair[1])
		}
	}
}

func (c client) expectClosed() {
	c.t.Helper()
	if reply, err := c.Read(); !errors.Is(err, io.EOF) {
		c.t.Errorf("got %q and %v, want the end of the connection", reply, err)
	}
}

func guardOf(policy *pdpb.AccessPolicy, namespaces ...string) *guard.Guard {
	for i, name := range namespaces {
		policy.Namespaces = append(policy.Namespaces, &pdpb.Namespace{Name: name, Id: uint64(i + 1)})
	}
	policy.Keyspaces = pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED
	g := guard.Open()
	g.Enforce(policy)
	return g
}

func TestRepliesHaveTheFormsThatLibrariesRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := start(t, guard.Open(), three[0], three[2]).dial()
		c.expect(
			"AUTH any", "+OK", "CLIENT SETINFO lib-name x", "+OK", "CLIENT SETNAME n", "+OK", "CLIENT GETNAME", "n", "PING", "+PONG",
			"SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "*2 ::1 1",
			"sentinel get-master-addr-by-name other", "*-1",
			"sentinel master other", "-ERR No such master with that name",
			"sentinel masters", "*1 *20 name mymaster ip ::1 port 1 runid",
			"sentinel slaves mymaster", "*0", "sentinel replicas mymaster", "*0",
			"sentinel get-primary-addr-by-name mymaster", "*2 ::1 1", "sentinel primaries", "*1 *20", "sentinel primary mymaster", "*20",
			"client tracking on optin", "+OK", "client no-evict on", "+OK", "client info", "id=1 addr=", "client list", "id=1 addr=",
			"acl whoami", "default", "command count", ":14", "command", "*14 *10 acl :-2", "command list", "*14 acl auth", "command docs", "*0",
			"command info role get", "*2 *10 role :1 *0 :0 :0 :0 *0 *0 *0 *0 $-1",
			"sentinel ckquorum mymaster", "+OK 2 usable",
			"role", "*2 sentinel *1 mymaster",
			"info sentinel", "# Sentinel sentinel_masters:1",
			"sentinel master", "-ERR wrong number of arguments for 'sentinel|master'",
			"sentinel failover mymaster", "-ERR unknown command", "get k", "-ERR unknown command 'get': this is a Sentinel port",
			"ping "+strings.Repeat("x", 1<<20), "-ERR the command has more than",
			"hello 4", "-NOPROTO", "hello 3 setname", "-ERR Syntax error", "hello 3", "%6 server redis",
			"sentinel sentinels mymaster", "*1 %5 name",
			"sentinel get-master-addr-by-name other", "_",
			"quit", "+OK",
		)
		c.expectClosed()
	})
}

func TestRoutersAgreeAndALossMovesOnlyItsOwnNamespaces(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var names []string
		for i := range 60 {
			names = append(names, fmt.Sprint("app", i))
		}
		g := guardOf(&pdpb.AccessPolicy{}, names...)
		otherDefault := sentinel.Router{RedisAddr: "d:1", SentinelAddr: "d:2", Namespace: "app0"}
		a := start(t, g, three[0], three...).dial()
		b := start(t, g, three[1], three[2], otherDefault, three[1], three[0]).dial()
		afterLoss := start(t, g, three[0], three[:2]...).dial()
		shares := map[string]int{}
		for _, name := range names {
			question := "sentinel get-master-addr-by-name " + name
			master := a.ask(question)
			shares[master]++
			b.expect(question, master)
			if master != "*2 ::1 1" {
				afterLoss.expect(question, master)
			}
		}
		// Routers of two releases must agree, so these figures must never change.
		if got, want := fmt.Sprint(shares), "map[*2 ::1 1:26 *2 a 1:19 *2 b 1:15]"; got != want {
			t.Errorf("shares: %s, want %s", got, want)
		}
	})
}

func TestSubscribersLearnOfEachMove(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, guard.Open(), three[0], three[0])
		resp2, resp3 := f.dial(), f.dial()
		resp2.expect("subscribe +switch-master", "*3 subscribe +switch-master :1", "ping", "*2 pong", "role", "-ERR Can't execute")
		resp3.expect("hello 3", "%6", "psubscribe +sw*", ">3 psubscribe +sw* :1", "role", "*2 sentinel")
		expectEvent := func(event string) {
			t.Helper()
			if got := words(resp2.Answer()); got != "*3 message +switch-master "+event {
				t.Errorf("RESP2 got %q", got)
			}
			if got := words(resp3.Answer()); got != ">4 pmessage +sw* +switch-master "+event {
				t.Errorf("RESP3 got %q", got)
			}
		}

		f.routers.Store(new([]sentinel.Router))
		f.dial().expect("sentinel get-master-addr-by-name mymaster", "*-1", "sentinel masters", "*0")
		f.routers.Store(new(three[1:2]))
		expectEvent("mymaster a 1 b 1")

		f.routers.Store(new(three[2:]))
		f.Drain(t.Context())
		expectEvent("mymaster b 1 ::1 1")
		resp2.expectClosed()
	})
}

func TestAFailoverHasTheEventsOfRedisAndAReturnMovesNoClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := sentinel.Router{RedisAddr: "a:1", SentinelAddr: "a:2", ReplicaAddr: "a:3"}
		b := three[1]
		f := start(t, guard.Open(), b, a)
		c := f.dial()
		c.expect("sentinel replicas mymaster", "*1 *24 name a:3 ip a port 3 runid", "psubscribe *", "*3")
		expectEvents := func(routers []sentinel.Router, events ...string) {
			t.Helper()
			f.routers.Store(&routers)
			for _, want := range events {
				got := regexp.MustCompile("[0-9a-f]{40}").ReplaceAllString(words(c.Answer()), "ID")
				if got != "*4 pmessage * "+want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
			c.expect("ping", "*2 pong")
		}
		expectEvents([]sentinel.Router{b},
			"+sdown master mymaster a 1", "+odown master mymaster a 1 #quorum 1/1", "+switch-master mymaster a 1 b 1",
			"+sdown sentinel ID a 2 @ mymaster b 1", "+sdown slave a:3 a 3 @ mymaster b 1")
		expectEvents([]sentinel.Router{a, b}, "+sentinel sentinel ID a 2 @ mymaster b 1", "+slave slave a:3 a 3 @ mymaster b 1")
	})
}

func TestAUserLearnsOnlyOfItsNamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		shop, shopSecret := access.NewToken("test")
		root, rootSecret := access.NewToken("test")
		watcher, watcherSecret := access.NewToken("test")
		policy := &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{
			{Name: "shop", Namespace: "shop", Tokens: []*pdpb.Secret{shopSecret}},
			{Name: "root", Tokens: []*pdpb.Secret{rootSecret}},
			{Name: "watcher", Roles: []string{access.RoleMonitor}, Tokens: []*pdpb.Secret{watcherSecret}},
		}}
		g := guardOf(policy, "blog", "shop")
		f := start(t, g, three[0], three...)
		c := f.dial()
		for _, line := range []string{"ping", "info", "role", "hello 3", "sentinel masters", "sentinel get-master-addr-by-name shop", "subscribe x"} {
			c.expect(line, "-NOAUTH")
		}
		c.expect("auth wrong", "-WRONGPASS", "hello 3 auth shop wrong", "-WRONGPASS",
			"auth "+root, "+OK", "sentinel masters", "*1 *20 name mymaster", "sentinel get-master-addr-by-name shop", "*-1",
			"auth "+watcher, "+OK", "role", "*2 sentinel *3 blog shop mymaster",
			"hello 2 auth shop "+shop, "*12", "role", "*2 sentinel *2 shop mymaster",
			"sentinel get-master-addr-by-name blog", "*-1")
		c.expect("sentinel get-master-addr-by-name mymaster", c.ask("sentinel get-master-addr-by-name shop"), "subscribe +switch-master", "*3")

		f.routers.Store(&[]sentinel.Router{{RedisAddr: "d:1"}})
		if got := words(c.Answer()) + words(c.Answer()); !strings.Contains(got, "master shop ") || strings.Contains(got, "blog") {
			t.Errorf("events: %s", got)
		}
		c.expect("unsubscribe", "*3 unsubscribe +switch-master :0")

		g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: policy.Users[1:], Namespaces: policy.Namespaces})
		c.expect("role", "-NOAUTH")
		c.expectClosed()
	})
}

func TestNoPasswordServesClientsWithoutCredentials(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g := guardOf(&pdpb.AccessPolicy{Enabled: true}, "shop")
		c := startWith(t, sentinel.Config{Self: three[0], Guard: g, NoPassword: true}, three[:1]).dial()
		c.expect("sentinel get-master-addr-by-name shop", "*2 a 1", "auth wrong", "-WRONGPASS", "role", "*2 sentinel *2 shop mymaster")
	})
}

func TestARouterWithoutUsersYetNamesNoMaster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := start(t, guard.New(nil, time.Now), three[0], three...).dial()
		c.expect("auth ann secret", "+OK", "sentinel masters", "*0", "sentinel get-master-addr-by-name mymaster", "*-1")
	})
}

func TestConnectionsAndSubscriptionsAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, guard.Open(), three[0], three...)
		for range 3 {
			f.dial().expect("ping", "+PONG")
		}
		c := f.dial()
		for i := range 64 {
			c.expect(fmt.Sprint("subscribe c", i), "*3")
		}
		c.expect("subscribe more", "-ERR a Sentinel connection has at most 64")
		if got := f.dial().Answer(); got != "-ERR max number of clients reached\r\n" {
			t.Errorf("the fifth of four connections got %q", got)
		}
		c.Send("POST / HTTP/1.1\r\n")
		c.expectClosed()
	})
}
