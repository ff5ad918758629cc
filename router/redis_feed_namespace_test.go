package router_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const flushPush = ">2\r\n$10\r\ninvalidate\r\n_\r\n"

// cachingTenants is a router of four shards with the users root, shop (one shard) and wiki (spread).
type cachingTenants struct {
	*livetest.Fixture
	t      *testing.T
	tokens map[string]string

	mu    sync.Mutex
	asked map[ident.ShardID]bool
	sent  string // all pages
	down  ident.ShardID
}

func openCachingTenants(t *testing.T) *cachingTenants {
	s := &cachingTenants{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 4)}, t: t, tokens: map[string]string{}, asked: map[ident.ShardID]bool{}}
	policy := &pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2, Spread: true}},
	}
	for user, namespace := range map[string]string{"root": "", "shop": "shop", "wiki": "wiki"} {
		token, secret := access.NewToken("t")
		s.tokens[user] = token
		policy.Users = append(policy.Users, &pdpb.User{Name: user, Namespace: namespace, Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}})
	}
	s.Play(s.notePage)
	s.Serve(t, router.Config{MaxWatches: 1, Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: policy}})
	waittest.Until(t, "the router is ready", func() bool { return s.Router.Ready() == nil })
	return s
}

func (s *cachingTenants) notePage(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
	if r.GetFeedPage() == nil {
		return nil, false
	}
	response, shard := apply(), ident.ShardID(r.Target.Shard)
	s.mu.Lock()
	defer s.mu.Unlock()
	if shard == s.down {
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the shard is down")), true
	}
	s.asked[shard] = true
	s.sent += string(response.GetFeedPage().GetChanges())
	return response, true
}

func (s *cachingTenants) dial(user, commands string) *redistest.Conn {
	c := redistest.Dial(s.t, s.Router.RedisAddr())
	c.Do("auth", s.tokens[user])
	converse(c, "hello 3\n"+commands)
	return c
}

func wantInvalidation(t *testing.T, cache, writer *redistest.Conn, key string) {
	t.Helper()
	if got := cache.Do("get", key); got[0] == '>' {
		t.Fatalf("before the write of %s: %q", key, got)
	}
	writer.Do("incr", key)
	if got := cache.Answer(); !strings.Contains(got, key) {
		t.Fatalf("after the write of %s: %q", key, got)
	}
}

// F15.
func TestARouterFollowsOnlyTheNamespacesOfItsCachingClients(t *testing.T) {
	for user, shards := range map[string]int{"root": 4, "shop": 1, "wiki": 4} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := openCachingTenants(t)
			cache, writer := s.dial(user, "client tracking on"), s.dial(user, "ping")
			for other := range s.tokens {
				if other != user {
					s.dial(other, "set foreign 1\nselect 3\nset foreign 1")
				}
			}
			for i := range 16 {
				cache.Do("select", fmt.Sprint(i))
				writer.Do("select", fmt.Sprint(i))
				wantInvalidation(t, cache, writer, fmt.Sprint("own", i))
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.asked) != shards || strings.Contains(s.sent, "foreign") {
				t.Errorf("for %s, the shards %v were asked, and have sent %q", user, s.asked, s.sent)
			}
		})
	}
}

// F17.
func TestAShardThatIsDownDropsOnlyTheCachesThatDependOnIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openCachingTenants(t)
		shop, wiki := s.dial("shop", "client tracking on"), s.dial("wiki", "client tracking on")
		for _, shard := range s.Shards() {
			if shard != s.ShardOf("{__ns:shop__}") {
				s.mu.Lock()
				s.down = shard
				s.mu.Unlock()
				break
			}
		}
		if got := wiki.Answer(); got != flushPush {
			t.Fatalf("safety violation: got %q, want a flush", got)
		}
		wantInvalidation(t, shop, s.dial("shop", "ping"), "own")
	})
}

// F15.
func TestTheRootsFeedNarrowsWithoutAGapWhenNamespacesAreEnabled(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &cachingTenants{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}, asked: map[ident.ShardID]bool{}}
		pd := livetest.ChangingPolicy{
			FixedPolicy: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: &pdpb.AccessPolicy{Revision: 1}},
			Next:        make(chan *pdpb.AccessPolicy),
		}
		defer close(pd.Next)
		s.Play(s.notePage)
		s.Serve(t, router.Config{Placement: pd})
		waittest.Until(t, "the router is ready", func() bool { return s.Router.Ready() == nil })
		cache, writer := redistest.Dial(t, s.Router.RedisAddr()), redistest.Dial(t, s.Router.RedisAddr())
		converse(cache, "hello 3\nclient tracking on")
		wantInvalidation(t, cache, writer, "__ns:early__:0:k")

		pd.Next <- &pdpb.AccessPolicy{Revision: 2, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED}
		waittest.Until(t, "the pages leave other namespaces out", func() bool {
			s.Inspect(s.Shards()[0], &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("__ns:shop__:0:foreign")}}})
			wantInvalidation(t, cache, writer, "own")
			s.mu.Lock()
			defer s.mu.Unlock()
			sent := s.sent
			s.sent = ""
			return !strings.Contains(sent, "foreign")
		})
	})
}
