package router_test

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// tenancy is a router whose namespace shop can be removed and created again.
type tenancy struct {
	*livetest.Fixture
	livetest.ChangingPolicy
	t     *testing.T
	state atomic.Pointer[pd.RouterState]
}

func openTenancy(t *testing.T) *tenancy {
	s := &tenancy{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}, t: t}
	s.ChangingPolicy = livetest.ChangingPolicy{FixedPolicy: livetest.FixedPolicy{
		Placement: routertest.Placement{Cluster: s.Fixture.Cluster}, Policy: &pdpb.AccessPolicy{},
	}, Next: make(chan *pdpb.AccessPolicy)}
	t.Cleanup(func() { close(s.Next) })
	s.Serve(t, router.Config{Placement: s})
	waittest.Until(t, "the router is ready", func() bool { return s.Router.Ready() == nil && s.state.Load() != nil })
	return s
}

func (s *tenancy) ReportRouter(ctx context.Context, _ *pdpb.RouterReport, state pd.RouterState) error {
	s.state.Store(&state)
	<-ctx.Done()
	return ctx.Err()
}

func (s *tenancy) confirmed() uint64 {
	state, _ := (*s.state.Load())()
	return state.AccessRevision
}

// create replaces shop, and returns the context of its user. The ID is also the policy's revision.
func (s *tenancy) create(id uint64) context.Context {
	token, secret := access.NewToken("t")
	s.Next <- &pdpb.AccessPolicy{
		Revision: id, Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, WatchKey: []byte("secret"),
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: id}},
		Users:      []*pdpb.User{{Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}}},
	}
	waittest.Until(s.t, "the policy is in force", func() bool { return s.Metric(s.t, "miruvor_router_access_revision") == float64(id) })
	return withToken(s.t, token)
}

func (s *tenancy) write(ctx context.Context, value string) {
	if _, err := s.KV.Put(ctx, &kvpb.PutRequest{Key: []byte(ownKey), Value: []byte(value)}); err != nil {
		s.t.Error(err)
	}
}

func TestANamespaceCannotWatchTheHistoryOfItsPredecessor(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openTenancy(t)
		resume := func(ctx context.Context, token []byte) *livetest.Watch {
			return s.BeginWatch(ctx, t, &kvpb.WatchRequest{Prefix: []byte("{__ns:shop__}"), ResumeToken: token})
		}
		var tokens [][]byte
		var tenant context.Context
		for id, value := range []string{"old", "new"} {
			tenant = s.create(uint64(id + 1))
			w := resume(tenant, nil)
			w.AwaitToken()
			tokens = append(tokens, w.Token)
			s.write(tenant, value)
		}
		resume(tenant, tokens[1]).Want(ownKey + "=new")

		const head, checksum = 13, 4
		rewound := slices.Concat(tokens[1][:head], tokens[0][head:len(tokens[0])-checksum])
		rewound = binary.BigEndian.AppendUint32(rewound, crc32.ChecksumIEEE(rewound))
		for _, token := range [][]byte{tokens[0], rewound} {
			if m, err := resume(tenant, token).Receive(); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_HISTORY_GONE {
				t.Errorf("a position of the predecessor gets %v, %v", m, err)
			}
		}
	})
}

func TestARouterConfirmsARemovalAfterTheRequestsInFlight(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openTenancy(t)
		tenant := s.create(1)
		arrived, proceed := make(chan struct{}), make(chan struct{})
		arrive := sync.OnceFunc(func() { close(arrived) })
		s.Fixture.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetPut() != nil {
				arrive()
				<-proceed
			}
			return nil, false
		})
		var writing sync.WaitGroup
		writing.Go(func() { s.write(tenant, "late") })
		<-arrived
		s.create(2)
		if got := s.confirmed(); got != 1 {
			t.Errorf("the router confirms revision %d while a write of revision 1 is in flight", got)
		}
		close(proceed)
		writing.Wait()
		waittest.Until(t, "the removal is confirmed", func() bool { return s.confirmed() == 2 })
	})
}
