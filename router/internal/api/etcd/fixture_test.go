package etcd

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

// testShard is a [Cluster] of one shard with the real state machine. Its clock moves only in advance.
type testShard struct {
	store *fsmtest.Store

	mu       sync.Mutex
	time     time.Time
	route    Route
	hook     hook
	requests int
	// connection is the one that answers.
	connection callstream.Connection
	// scanned counts the records of all pages.
	scanned int
	// changed is closed and replaced whenever a record may have changed.
	changed chan struct{}
}

// hook sees each request of Do. It may call "apply", which executes the request, and returns the response.
type hook func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response

func newTestShard() *testShard {
	s := &testShard{time: time.Now(), route: Route{Formation: Formation{1, 1}}, changed: make(chan struct{})}
	s.store = fsmtest.NewStore(fsmtest.Options{Now: s.now})
	return s
}

func (s *testShard) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	if ctx.Err() != nil {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	s.mu.Lock()
	s.requests++
	intercept := s.hook
	s.connection.Report(ctx)
	s.mu.Unlock()
	if intercept == nil {
		return calls.Unwrap(s.apply(r))
	}
	return calls.Unwrap(intercept(r, func() *kvpb.Response { return s.apply(r) }))
}

func (s *testShard) apply(r *kvpb.Request) *kvpb.Response {
	response := s.store.Do(r)
	s.update(r.GetFetch() == nil && r.GetScanPage() == nil, func() { s.scanned += len(response.GetScanPage().GetRecords()) })
	return response
}

func (s *testShard) update(wake bool, change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if wake {
		close(s.changed)
		s.changed = make(chan struct{})
	}
}

// Wait also returns "not changed" after a recovery or on a new connection, as a real wait does in the end.
func (s *testShard) Wait(ctx context.Context, key []byte, seen uint64) (*kvpb.WaitResponse, error) {
	s.mu.Lock()
	route, first := s.route, s.connection
	s.mu.Unlock()
	for {
		s.mu.Lock()
		changed, connection := s.changed, s.connection
		s.mu.Unlock()
		connection.Report(ctx)
		if version := s.store.Get(string(key)).Version; version != seen {
			return &kvpb.WaitResponse{Changed: true, Version: version}, nil
		}
		if s.Route(key) != route || connection != first {
			return &kvpb.WaitResponse{}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &kvpb.WaitResponse{}, nil
		}
	}
}

func (s *testShard) Route([]byte) Route {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.route
}

func (s *testShard) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.time
}

// advance moves the clock. Timers fire at their own times, before the next request.
func (s *testShard) advance(d time.Duration) { s.update(true, func() { s.time = s.time.Add(d) }) }

// intercept replaces the hook. Nil removes it.
func (s *testShard) intercept(h hook) { s.update(false, func() { s.hook = h }) }

// recover begins the shard's next generation, with all data.
func (s *testShard) recover() {
	s.store.Recover()
	s.update(true, func() { s.route.Generation++ })
}

// reconnect is an election or a broken connection.
func (s *testShard) reconnect() { s.update(true, func() { s.connection++ }) }

// cost returns the round trips of a function, and the records that it has scanned.
func (s *testShard) cost(f func()) (requests, scanned int) {
	s.update(false, func() { s.requests, s.scanned = 0, 0 })
	f()
	s.update(false, func() { requests, scanned = s.requests, s.scanned })
	return requests, scanned
}

// backup returns all records, and restore replaces all records with those.
func (s *testShard) backup() []*kvpb.Record { return s.store.Scan(&kvpb.ScanRequest{}) }

func (s *testShard) restore(records []*kvpb.Record) {
	s.store.Clear()
	for _, r := range records {
		s.store.Put(string(r.Key), string(r.Value))
	}
	s.update(true, func() {})
}

// create writes the first head of an etcd.
func (s *testShard) create(t testing.TB, name string) {
	t.Helper()
	create := core.Command{Kind: core.Create}
	if d := s.apply(write.Etcd(core.Prefix(keyspace.EtcdPrefix(name)).Head(), create.Encode(), 0)).GetError(); d != nil {
		t.Fatal(d)
	}
}

// testConfig completes a configuration, for a router whose namespace is an etcd in the shard.
func testConfig(shard *testShard, c Config) Config {
	if c.Namespace == "" {
		c.Namespace = DefaultNamespace
	}
	c.Cluster, c.Guard, c.Calls = shard, guard.Open(), &calls.Runner{DefaultTimeout: time.Hour}
	c.Guard.Enforce(&pdpb.AccessPolicy{
		Revision: 1, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: c.Namespace, Id: 7, Etcd: true}},
	})
	return c
}

// fixture is a router without a port. Tests call its handlers with ctx.
type fixture struct {
	t      testing.TB
	shard  *testShard
	server *Server
	kv     kvService
	ctx    context.Context
}

// open returns a router with a new etcd.
func open(t testing.TB, c Config) *fixture {
	t.Helper()
	f := attach(t, newTestShard(), c)
	f.shard.create(t, f.server.config.Namespace)
	return f
}

// attach returns a further router.
func attach(t testing.TB, shard *testShard, c Config) *fixture {
	s := New(testConfig(shard, c))
	s.spaces.now = shard.now
	caller := s.config.Identify(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, nil, nil, "")
	return &fixture{t: t, shard: shard, server: s, kv: kvService{s}, ctx: guard.With(t.Context(), caller)}
}

// put, delete and get end the test at an error. The first two return the revision.
func (f *fixture) put(key, value string) int64 {
	f.t.Helper()
	r, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	f.check(err)
	return r.Header.Revision
}

func (f *fixture) delete(key, end string) int64 {
	f.t.Helper()
	r, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
	f.check(err)
	return r.Header.Revision
}

func (f *fixture) get(req *pb.RangeRequest) *pb.RangeResponse {
	f.t.Helper()
	r, err := f.kv.Range(f.ctx, req)
	f.check(err)
	return r
}

func (f *fixture) compact(revision int64) {
	f.t.Helper()
	_, err := f.kv.Compact(f.ctx, &pb.CompactionRequest{Revision: revision})
	f.check(err)
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}
