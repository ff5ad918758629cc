package resp_test

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// fakeStore is a router with one shard. hold lets a test delay requests.
type fakeStore struct {
	data *fsmtest.Store
	old  atomic.Bool // the cluster is below level.Transactions
	// locked makes a lock abort every transaction that gives up at the first.
	locked atomic.Bool

	mu      sync.Mutex
	skew    time.Duration // of the shard's clock
	started []*kvpb.Request
	hold    func(r *kvpb.Request, carryOut func()) bool // true: carryOut is called later
}

func newFakeStore() *fakeStore {
	s := &fakeStore{}
	s.data = fsmtest.NewStore(fsmtest.Options{Now: s.now})
	return s
}

func (s *fakeStore) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Add(s.skew)
}

func (s *fakeStore) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.mu.Lock()
	s.started = append(s.started, r)
	hold := s.hold
	s.mu.Unlock()
	carryOut := func() { respond(s.do(r)) }
	if hold == nil || !hold(r, carryOut) {
		carryOut()
	}
}

func (s *fakeStore) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}

func (s *fakeStore) Timeout() time.Duration { return time.Minute }

func (s *fakeStore) StartUntil(ctx context.Context, r *kvpb.Request, _ time.Time, respond func(*kvpb.Response)) {
	s.Start(ctx, r, respond)
}

type (
	startFunc   = func(*kvpb.Request, transact.Options, func(*kvpb.Response))
	respondFunc = func(transact.Result)
)

func (s *fakeStore) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s *fakeStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.coordinate(s.StartInternal, r, o, respond)
}

// coordinate sends a Txn as a LargeTxn, like the coordinator of a cluster with one shard. A type
// that has its own Start passes it here.
func (s *fakeStore) coordinate(start startFunc, r *kvpb.Request, o transact.Options, respond respondFunc) {
	if s.locked.Load() && o.MaxAborts == 1 {
		respond(transact.Result{Response: refuse(kvpb.Reason_REASON_BUSY, ""), Conflict: new(partition.Hash(0))})
		return
	}
	if txn := r.GetTxn(); txn != nil {
		if s.old.Load() {
			respond(transact.Result{Unavailable: true, Response: refuse(kvpb.Reason_REASON_CROSS_SHARD, "")})
			return
		}
		r = &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn, Quiet: o.Quiet}}}
	}
	start(r, o, func(response *kvpb.Response) {
		result := transact.Result{Response: response}
		if large := response.GetLargeTxn(); large != nil {
			result.Response = &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: large.Txn}}
			if !large.Txn.Succeeded {
				result.Conflict = new(partition.Hash(large.FailedHash))
			}
		}
		respond(result)
	})
}

// txnOf returns the Txn of a request in either form, or nil.
func txnOf(r *kvpb.Request) *kvpb.TxnRequest { return cmp.Or(r.GetTxn(), r.GetLargeTxn().GetTxn()) }

// readEach answers a Txn of gets for a store that invents its values, and responds at once.
func readEach(s resp.Store, r *kvpb.Request, respond respondFunc) {
	result := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	for _, op := range r.GetTxn().ThenOps {
		s.Start(context.Background(), &kvpb.Request{Call: &kvpb.Request_Get{Get: op.GetGet()}}, func(got *kvpb.Response) {
			result.Answers = append(result.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got.GetGet()}})
		})
	}
	respond(transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}}})
}

// do checks a request as a router does, and executes it.
func (s *fakeStore) do(r *kvpb.Request) *kvpb.Response {
	var d *kvpb.ErrorDetail
	switch {
	case r.GetFetchNodes() != nil, r.GetScanPage() != nil: // only StartInternal lets them through
	case r.GetLargeTxn() != nil && keyspace.InOneShard(request.Key(r)): // and the commit of a wide job
	case r.GetLargeTxn() != nil:
		d = write.CheckLargeTxn(r.GetLargeTxn())
	case r.GetTxn() != nil:
		d = cmp.Or(request.CheckOwn(r), write.CheckOneHash(r.GetTxn()))
	default:
		d = request.CheckOwn(r)
	}
	if d != nil {
		return kvpb.ErrorResponse(d)
	}
	return s.data.Do(r)
}

// count is the number of requests so far.
func (s *fakeStore) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.started)
}

func (s *fakeStore) Scan(_ context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	for _, record := range s.data.Scan(r) {
		if !yield(record) {
			break
		}
	}
	return nil
}

func (s *fakeStore) DeleteRange(_ context.Context, r *kvpb.DeleteRangeRequest) error {
	for _, record := range s.data.Scan(&kvpb.ScanRequest{Prefix: r.Prefix, Start: r.Start, End: r.End, KeysOnly: true}) {
		s.data.Do(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: record.Key}}})
	}
	return nil
}

func (s *fakeStore) Ready() bool { return true }

func (s *fakeStore) Status() resp.Status {
	return resp.Status{Shards: 16, ShardsWithLeader: 16, Copies: 3, RoutesVersion: 1, RoutesAge: time.Second}
}

func refuse(r kvpb.Reason, message string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(r, "%s", message))
}

// intercepted is a fakeStore behind a function that may block, or respond in its place.
type intercepted struct {
	*fakeStore
	before func(*kvpb.Request) *kvpb.Response
}

func (s intercepted) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	go func() {
		if response := s.before(r); response != nil {
			respond(response)
			return
		}
		s.fakeStore.Start(ctx, r, respond)
	}()
}

func (s intercepted) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}

func (s intercepted) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s intercepted) StartTxnInternal(r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.coordinate(s.StartInternal, r, o, respond)
}

func (f *fakeFeed) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond respondFunc) {
	f.StartTxnInternal(r, o, respond)
}

func (f *fakeFeed) StartTxnInternal(r *kvpb.Request, o transact.Options, respond respondFunc) {
	f.coordinate(f.StartInternal, r, o, respond)
}

func (s *probedStore) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s *probedStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond respondFunc) {
	s.coordinate(s.StartInternal, r, o, respond)
}

func (g generous) StartTxn(_ context.Context, r *kvpb.Request, _ transact.Options, respond respondFunc) {
	readEach(g, r, respond)
}

func (s forgetful) StartTxn(_ context.Context, r *kvpb.Request, _ transact.Options, respond respondFunc) {
	readEach(s, r, respond)
}
