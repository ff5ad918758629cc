package routertest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/partition"
)

// Script is a test's hook that intercepts the requests to a fake store. If it returns false, the shard handles the
// request normally. If it returns true, the store sends the hook's response, or nothing if that is nil. The hook may
// call "apply" to execute the request, even on a store that is not the leader.
type Script func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool)

// Cluster is a fake cluster for tests of a router. It has stores, shards and a placement driver.
type Cluster struct {
	Stores []*Store // store n is Stores[n-1]

	mu     sync.Mutex
	shards map[ident.ShardID]*shard // includes the shards that have split
	lastID ident.ShardID
	script Script
	hints  bool
	// requests counts the requests that each store has received.
	requests map[ident.StoreID]int
	// waits holds a cancel function for each request that is waiting for a key to change, by the wait's ID.
	waits map[uint64]context.CancelFunc
	// messages counts the messages that all stores have received.
	messages atomic.Int64
	// ahead is the time.Duration by which Advance has moved the shards' clock.
	ahead atomic.Int64

	// changed is closed and replaced to make the fake placement driver send the routes to the routers.
	changed chan struct{}
	pdTerm  uint64
	version uint64
	routes  []*pdpb.Route // the routes that were last published
}

// shard is a fake shard, which appears to be replicated on all stores.
type shard struct {
	id     ident.ShardID
	of     partition.Range
	epoch  metapb.Epoch
	leader ident.StoreID // zero while the shard has no leader
	term   uint64
	data   *fsmtest.Store
	// draining is set while a split waits for the shard's prepared transactions to end.
	draining bool
	// children holds the shards that have replaced this shard in a split. It is nil before a split.
	children []*shard
}

// New starts the fake stores, divides the hash space into shards and publishes the routes. The shards' leaders are
// assigned to the stores round-robin.
func New(t testing.TB, stores, shards int) *Cluster {
	t.Helper()
	return NewWithTLS(t, stores, shards, tlsconfig.Files{})
}

// NewWithTLS is like New, for a router that has TLS.
func NewWithTLS(t testing.TB, stores, shards int, files tlsconfig.Files) *Cluster {
	t.Helper()
	return newCluster(stores, shards, func(c *Cluster, id ident.StoreID) *Store { return newStore(t, c, id, files) })
}

// NewOffline is like New, but the stores do not listen on sockets. The test delivers requests by calling Answer.
func NewOffline(stores, shards int) *Cluster {
	return newCluster(stores, shards, func(c *Cluster, id ident.StoreID) *Store { return &Store{ID: id, cluster: c} })
}

func newCluster(stores, shards int, newStore func(*Cluster, ident.StoreID) *Store) *Cluster {
	c := &Cluster{
		shards: map[ident.ShardID]*shard{}, lastID: ident.ShardID(shards), hints: true, pdTerm: 1,
		requests: map[ident.StoreID]int{}, waits: map[uint64]context.CancelFunc{}, changed: make(chan struct{}),
	}
	for n := range stores {
		c.Stores = append(c.Stores, newStore(c, ident.StoreID(n+1)))
	}
	for n, r := range partition.Even(shards) {
		s := &shard{id: ident.ShardID(n + 1), of: r, term: 1}
		s.data = fsmtest.NewStore(fsmtest.Options{Shard: s.id, Hashes: r, Now: c.now})
		s.epoch.Generation, s.epoch.Version = 1, 1
		s.leader = ident.StoreID(n%stores + 1)
		c.shards[s.id] = s
	}
	c.Publish()
	return c
}

// Lead makes the given store the shard's leader in the next term; zero means no leader. The placement driver reports
// the change only after Publish.
func (c *Cluster) Lead(id ident.ShardID, store ident.StoreID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shards[id]
	s.leader = store
	s.term++
}

// Label gives the stores the label zone, with one value for each, and publishes the routes.
func (c *Cluster) Label(zones ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, zone := range zones {
		c.Stores[i].labels = map[string]string{"zone": zone}
	}
	c.announce()
}

// Reshape gives a shard another generation or range version.
func (c *Cluster) Reshape(id ident.ShardID, generation uint32, version uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shards[id]
	s.epoch.Generation, s.epoch.Version = generation, version
}

// Recover starts a shard's next generation without a loss, and publishes the routes.
func (c *Cluster) Recover(id ident.ShardID) {
	defer c.Publish()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shards[id]
	s.epoch.Generation++
	s.data.Recover()
}

// Advance moves the shards' clock forward. The timers of etcds fire at their times, before the next request is served.
func (c *Cluster) Advance(d time.Duration) { c.ahead.Add(int64(d)) }

func (c *Cluster) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// Hints turns leader hints on or off. With hints on, a follower that refuses a request tells the router which store
// is the leader.
func (c *Cluster) Hints(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hints = on
}

// Play installs the Script that intercepts requests, in place of the previous one.
func (c *Cluster) Play(s Script) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.script = s
}

// Applied counts the requests that have changed a key.
func (c *Cluster) Applied(key string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for _, s := range c.shards {
		if s.children == nil {
			n += s.data.WritesOf(key)
		}
	}
	return n
}

// Replayed counts the retried writes that got the stored result of an earlier attempt.
func (c *Cluster) Replayed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for _, s := range c.shards {
		n += s.data.Replayed()
	}
	return n
}

// Asked is how many requests a store has seen.
func (c *Cluster) Asked(store ident.StoreID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests[store]
}

// Messages is how many messages the stores have received.
func (c *Cluster) Messages() int64 { return c.messages.Load() }

// ShardOf is the shard that owns a key.
func (c *Cluster) ShardOf(key string) ident.ShardID {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.shards {
		if s.children == nil && s.of.Contains(partition.Of([]byte(key))) {
			return id
		}
	}
	panic("the shards cover the hash space")
}

// Publish makes the placement driver send the current routes to the routers.
func (c *Cluster) Publish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.routes = nil
	for _, s := range c.shards {
		if s.children == nil {
			c.routes = append(c.routes, c.route(s))
		}
	}
	c.announce()
}

func (c *Cluster) route(s *shard) *pdpb.Route {
	r := &pdpb.Route{
		Shard: uint64(s.id),
		Range: &metapb.HashRange{First: uint32(s.of.First), Last: uint32(s.of.Last)},
		Epoch: &metapb.Epoch{Generation: s.epoch.Generation, Version: s.epoch.Version},
		Term:  s.term,
	}
	for _, st := range c.Stores {
		peer := uint64(ident.NewPeerID(st.ID, 1, 1))
		r.Peers = append(r.Peers, &metapb.Peer{Id: peer, Store: uint64(st.ID), Role: metapb.PeerRole_PEER_ROLE_VOTER})
		if st.ID == s.leader {
			r.Leader = peer
		}
	}
	return r
}

// AnnouncePolicy makes every store tell the routers a revision of the access policy.
func (c *Cluster) AnnouncePolicy(revision uint64) {
	for _, s := range c.Stores {
		s.notify(&kvpb.Response{Answer: &kvpb.Response_PolicyNotice{PolicyNotice: &kvpb.PolicyNotice{Revision: revision}}})
	}
}

// announce sends c.routes to the routers.
func (c *Cluster) announce() {
	c.version++
	close(c.changed)
	c.changed = make(chan struct{})
}

// Placement is the cluster's placement driver as a router sees it.
type Placement struct{ *Cluster }

// WatchRoutes sends a full table, and another with every Publish.
func (p Placement) WatchRoutes(ctx context.Context, apply func(*pdpb.RouteUpdate)) error {
	for {
		update, changed := p.update()
		apply(update)
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AttachRouter does nothing until ctx ends.
func (p Placement) AttachRouter(ctx context.Context, _ *pdpb.RouterReport) error {
	<-ctx.Done()
	return ctx.Err()
}

// Trouble returns nil, because this fake placement driver is always reachable.
func (p Placement) Trouble() error { return nil }

func (p Placement) update() (*pdpb.RouteUpdate, chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := &pdpb.RouteUpdate{
		Version: &pdpb.RouteVersion{Revision: p.pdTerm, Counter: p.version}, Full: true, Routes: p.routes,
		Cluster: 7, Pds: []string{"127.0.0.1:7510"},
	}
	for _, s := range p.Stores {
		u.Stores = append(u.Stores, &metapb.Store{Id: uint64(s.ID), Addr: s.Addr, State: metapb.StoreState_STORE_STATE_UP, Labels: s.labels})
	}
	return u, p.changed
}

// Unreachable is a fake placement driver that behaves as if it were down.
type Unreachable struct{}

// WatchRoutes sends no routes, and blocks until ctx ends.
func (Unreachable) WatchRoutes(ctx context.Context, _ func(*pdpb.RouteUpdate)) error {
	<-ctx.Done()
	return ctx.Err()
}

// AttachRouter does nothing, and blocks until ctx ends.
func (Unreachable) AttachRouter(ctx context.Context, _ *pdpb.RouterReport) error {
	<-ctx.Done()
	return ctx.Err()
}

// Trouble returns an error which says that the placement driver cannot be reached.
func (Unreachable) Trouble() error {
	return errors.New("placement driver unreachable: connection refused")
}
