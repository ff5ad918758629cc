package router_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const librariesOfRoot, librariesOfShop, librariesOfWiki = "__db:__functions__", "{__ns:shop__}__functions__", "__ns:wiki__:__functions__"

// libraryScene has libraries in the root, in the namespace shop of one shard, and in the spread namespace wiki.
type libraryScene struct {
	*livetest.Fixture

	t *testing.T
	// tool is the connection of a restore.
	tool   *livetest.Fixture
	tokens map[string]string
	audit  string
}

func openLibraries(t *testing.T, authentication bool) libraryScene {
	s := libraryScene{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 4)}, t: t, tokens: map[string]string{}, audit: filepath.Join(t.TempDir(), "audit")}
	policy := &pdpb.AccessPolicy{
		Enabled: authentication, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{
			{Name: "shop", Id: 1}, {Name: "wiki", Id: 2, Spread: true}, {Name: "gone", Id: 3, Removing: true, Etcd: true}, {Name: "k8s", Id: 4, Etcd: true},
		},
		Users: []*pdpb.User{
			{Name: "admin", Roles: []string{access.RoleAdmin}},
			{Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin}},
			{Name: "apiserver", Namespace: "k8s", Roles: []string{access.RoleAdmin}},
			{Name: "databases", Grants: []*pdpb.Grant{{Prefix: []byte("__db:"), Read: true, Write: true, Admin: true}}},
		},
	}
	for _, u := range policy.Users {
		token, secret := access.NewToken("t")
		s.tokens[u.Name], u.Tokens = token, []*pdpb.Secret{secret}
	}
	s.Serve(t, router.Config{Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: policy}, AuditLog: s.audit})
	waittest.Until(t, "the router is ready", func() bool { return s.Router.Ready() == nil })
	s.tool = s.As(t, plainkeys.DerivedAgent)
	s.restore(librariesOfRoot, librariesOfShop, librariesOfWiki)
	return s
}

func (s libraryScene) as(user string) context.Context { return withToken(s.t, s.tokens[user]) }

func (s libraryScene) restore(keys ...string) {
	for _, key := range keys {
		if _, err := s.tool.KV.Put(s.as("admin"), &kvpb.PutRequest{Key: []byte(key), Value: []byte("1")}); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s libraryScene) version(key string) uint64 {
	got, err := s.KV.Get(s.as("admin"), &kvpb.GetRequest{Key: []byte(key), WithTypes: true})
	if err != nil {
		s.t.Fatal(err)
	}
	return got.Version
}

// libraryCalls returns borderCalls, and more ways to write KEY. It leaves out the calls that need a view of the keys.
func libraryCalls() (calls [][2]string) {
	for name, text := range borderCalls {
		if strings.Contains(text, "KEY") && !strings.Contains(text, "token:") {
			calls = append(calls, [2]string{name, text})
		}
	}
	return append(calls,
		[2]string{"Txn", `then_ops { write { put { key: "KEY" } } }`},
		[2]string{"Txn", `compare { key: "KEY" condition { absent: true } } else_ops { write { delete { key: "KEY" } } }`},
		[2]string{"BatchWrite", `atomic: true writes { put { key: "` + ownKey + `" } } writes { delete { key: "KEY" } }`},
		[2]string{"Stream", `requests { id: 1 put { key: "KEY" } }`},
	)
}

func TestNoCallOrRouteChangesLibraries(t *testing.T) {
	for _, authentication := range []bool{true, false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := openLibraries(t, authentication)
			for _, c := range [][2]string{
				{"admin", librariesOfRoot}, {"admin", librariesOfShop}, {"admin", librariesOfWiki}, {"tenant", librariesOfShop}, {"databases", librariesOfRoot},
			} {
				user, key := c[0], c[1]
				expectUnchanged := func(name string, call func() string) {
					before := s.version(key)
					if response := call(); s.version(key) != before {
						t.Errorf("%s by %s has changed %s: %s", name, user, key, response)
						s.restore(key)
					}
				}
				for _, call := range libraryCalls() {
					expectUnchanged(call[0], func() string {
						ctx := withFullKeys(s.as(user))
						return firstResponse(ctx, t, s.Fixture, kvpb.KV_ServiceDesc.ServiceName, call[0], strings.ReplaceAll(call[1], "KEY", key))
					})
				}
				for route := range borderRoutes {
					expectUnchanged(route, func() string { return callRoute(t, s.Fixture, s.tokens[user], route, key, "&keys=full") })
				}
			}
		})
	}
}

func TestARestoreOfLibrariesNeedsTheRightToWriteEveryKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openLibraries(t, true)
		before := s.version(librariesOfRoot)
		for _, call := range libraryCalls() {
			got := firstResponse(s.as("databases"), t, s.tool, kvpb.KV_ServiceDesc.ServiceName, call[0], strings.ReplaceAll(call[1], "KEY", librariesOfRoot))
			if s.version(librariesOfRoot) != before {
				t.Fatalf("%s has changed the libraries: %s", call[0], got)
			}
		}
		for _, agent := range []string{plainkeys.DerivedAgent, plainkeys.LoadAgent} {
			if _, err := s.As(t, agent).KV.Put(s.as("tenant"), &kvpb.PutRequest{Key: []byte(librariesOfShop)}); err != nil {
				t.Errorf("%s: %v", agent, err)
			}
		}
	})
}

func TestARangeDeletionLeavesOnlyTheLibraries(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openLibraries(t, true)
		libraries := []string{librariesOfRoot, librariesOfWiki, librariesOfShop}
		others := []string{"a", "~", ownKey, "{__ns:gone__}__functions__", "{__ns:never__}__functions__"}
		for _, key := range libraries {
			others = append(others, key[:len(key)-1], key+"\x00", key+"x")
		}
		s.restore(others...)
		admin := s.Client(t, client.Options{Token: s.tokens["admin"]})
		deleted, err := admin.DeleteFrom(t.Context(), []byte{0}, nil)
		if left := scannedKeys(t, admin, client.Range{}); err != nil || int(deleted) != len(others) || !slices.Equal(left, libraries) {
			t.Errorf("it has deleted %d of %d keys, and left %q: %v", deleted, len(others), left, err)
		}
	})
}

func TestEachRestoreOfLibrariesAndEachRangeDeletionIsAuditedOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openLibraries(t, true)
		const key = `key: "` + librariesOfShop + `"`
		const restored = `"action":"restore_libraries","target":"the libraries of namespace shop","outcome":"done"`
		for _, c := range []struct{ name, request, line string }{
			{"Put", key, restored},
			{"Put", key + ` condition { absent: true }`, ""},
			{"Put", `key: "` + ownKey + `"`, ""},
			{"BatchWrite", `writes { put { key: "a" } } writes { put { ` + key + ` } }`, restored},
			{"BatchWrite", `writes { put { key: "a" } } writes { put { ` + key + ` condition { absent: true } } }`, ""},
			{"Stream", `requests { id: 1 delete { ` + key + ` } }`, restored},
			{"Delete", key, ""},
			{"DeleteRange", `prefix: "{__ns:shop__}"`, `"action":"delete_range","target":"all keys with prefix \"{__ns:shop__}\"","outcome":"done"`},
		} {
			os.Remove(s.audit)
			got := firstResponse(s.as("admin"), t, s.tool, kvpb.KV_ServiceDesc.ServiceName, c.name, c.request)
			waittest.UntilNil(t, "the audit log has the line", func() error {
				text, _ := os.ReadFile(s.audit)
				if lines := string(text); strings.Count(lines, "\n") != min(1, len(c.line)) || !strings.Contains(lines, c.line) {
					return fmt.Errorf("%s {%s} gave %s, and left %q", c.name, c.request, got, lines)
				}
				return nil
			})
		}
	})
}
