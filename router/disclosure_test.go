package router_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openShop returns a router, and a function that logs in as a user of shop: "owner" may do everything there, "reader" may
// read all keys but no channel, and "guest" may read only public/.
func openShop(t *testing.T) (h *livetest.Fixture, login func(user string) *redistest.Conn) {
	users := []*pdpb.User{
		{Name: "owner", Roles: []string{access.RoleAdmin}},
		{Name: "reader", Grants: []*pdpb.Grant{{Read: true}}},
		{Name: "guest", Grants: []*pdpb.Grant{{Prefix: []byte("public/"), Read: true}}},
	}
	tokens := map[string]string{}
	for _, u := range users {
		token, secret := access.NewToken("t")
		tokens[u.Name], u.Tokens, u.Namespace = token, []*pdpb.Secret{secret}, "shop"
	}
	h = livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}}, Users: users,
		ShardsLevel: uint32(level.Newest),
	})
	return h, func(user string) *redistest.Conn {
		c := redistest.Dial(t, h.Router.RedisAddr())
		if got := c.Do("auth", tokens[user]); got != "+OK\r\n" {
			t.Fatal(got)
		}
		return c
	}
}

func TestTheSlowLogShowsOnlyKeysThatTheUserMayRead(t *testing.T) {
	h, login := openShop(t)
	h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
		time.Sleep(20 * time.Millisecond) // the store is slow
		return nil, false
	})
	owner, guest := login("owner"), login("guest")
	for _, key := range []string{"session:SECRET", "SECRET" + strings.Repeat("x", 300), "public/page"} {
		owner.Do("set", key, "1")
	}
	owner.Do("eval", "return redis.call('get', KEYS[1])", "1", "script:SECRET")
	waittest.Until(t, "all are listed", func() bool { return strings.Count(owner.Do("slowlog", "get"), "SECRET") == 3 })
	if got := guest.Do("slowlog", "get"); strings.Contains(got, "SECRET") || !strings.Contains(got, "\r\npublic/page\r\n") {
		t.Errorf("the guest sees %q", got)
	}
	if got := guest.Do("slowlog", "len"); got != ":1\r\n" {
		t.Errorf("the guest counts %q", got)
	}
}

func TestTheSourceOfLibrariesNeedsTheRightToReadAllKeys(t *testing.T) {
	_, login := openShop(t)
	const source = "#!lua name=lib\nredis.register_function('f', function() return 'SECRET' end)"
	if got := login("owner").Do("function", "load", source); got != "$3\r\nlib\r\n" {
		t.Fatal(got)
	}
	reader, guest := login("reader"), login("guest")
	for _, command := range [][]string{{"function", "list", "withcode"}, {"function", "dump"}} {
		if got := reader.Do(command...); !strings.Contains(got, "SECRET") {
			t.Errorf("%v gives the reader %q", command, got)
		}
		if got := guest.Do(command...); !strings.HasPrefix(got, "-NOPERM") {
			t.Errorf("%v gives the guest %q", command, got)
		}
		guest.Do("multi")
		guest.Do(command...)
		if got := guest.Do("exec"); !strings.Contains(got, "-NOPERM") || strings.Contains(got, "SECRET") {
			t.Errorf("%v in MULTI gives the guest %q", command, got)
		}
	}
	if got := guest.Do("function", "list"); !strings.Contains(got, "library_name") {
		t.Errorf("the guest lists %q", got)
	}
}

func TestMonitorHidesTheChannelsOfOthers(t *testing.T) {
	_, login := openShop(t)
	owner, subscriber, reader, all := login("owner"), login("owner"), login("reader"), login("owner")
	reader.Do("monitor")
	all.Do("monitor")
	subscriber.Do("subscribe", "SECRET")
	owner.Do("get", "last")
	if got := all.Answer(); !strings.Contains(got, "SECRET") {
		t.Errorf("the owner's first line is %q", got)
	}
	if got := reader.Answer(); !strings.Contains(got, "last") {
		t.Errorf("the reader's first line is %q", got)
	}
}

func TestWithoutUsersAndTLSOnlyKnownHostNamesAreServed(t *testing.T) {
	token, secret := access.NewToken("t")
	admin := &pdpb.User{Name: "admin", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}}
	anonymous := &pdpb.User{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleAdmin}}
	for name, c := range map[string]struct {
		policy  *pdpb.AccessPolicy
		checked bool
	}{
		"no users":          {&pdpb.AccessPolicy{Users: []*pdpb.User{admin}}, true},
		"an anonymous user": {&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{admin, anonymous}}, true},
		"users":             {&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{admin}}, false},
	} {
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
		h.Serve(t, router.Config{
			EtcdAddr: "127.0.0.1:0", Advertise: "db.example.org:7400",
			Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: c.policy},
		})
		waittest.UntilNil(t, "the router is ready", h.Router.Ready)
		for host, known := range map[string]bool{"localhost:1": true, "10.0.0.1": true, "[::1]:1": true, "db.example.org": true, "other.example.org": false} {
			for _, url := range []string{h.Router.HTTPAddr() + "/v1/increment/k", h.Router.EtcdAddr() + "/v3/kv/range"} {
				request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+url, http.NoBody)
				request.Host = host
				request.Header.Set("Authorization", "Bearer "+token)
				response, err := nettest.HTTPClient().Do(request)
				if err != nil {
					t.Fatal(err)
				}
				body, _ := io.ReadAll(response.Body)
				response.Body.Close()
				refused := response.StatusCode == http.StatusForbidden && strings.Contains(string(body), "--http-hosts")
				if refused != (c.checked && !known) {
					t.Errorf("%s: %s under %s: %s %s", name, url, host, response.Status, body)
				}
			}
		}
	}
}
