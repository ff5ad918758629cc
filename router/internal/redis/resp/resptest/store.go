package resptest

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Store is a fake router with one shard. It applies requests to the real state machine of a shard, and checks no
// permissions.
type Store struct {
	// Data is the shard. A test may read and write it behind the server's back.
	Data *fsmtest.Store
	// Locked simulates a key that another transaction has locked. It affects only transactions that give up at the
	// first lock (MaxAborts is 1). While Locked is true, these transactions fail with a conflict.
	Locked atomic.Bool

	// Mu guards the fields below. A test need not hold it before the first client connects.
	Mu sync.Mutex
	// Skew is how far the shard's clock is ahead of the router's.
	Skew time.Duration
	// Started lists all requests so far.
	Started []*kvpb.Request
	// Hold, if set, sees each request first. If it returns true, the request waits until the test calls carryOut.
	Hold func(r *kvpb.Request, carryOut func()) bool
}

// NewStore returns an empty Store.
func NewStore() *Store {
	s := &Store{}
	s.Data = fsmtest.NewStore(fsmtest.Options{Now: s.now, Level: level.Newest})
	return s
}

func (s *Store) now() time.Time {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return time.Now().Add(s.Skew)
}

func (s *Store) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.Mu.Lock()
	s.Started = append(s.Started, r)
	hold := s.Hold
	s.Mu.Unlock()
	carryOut := func() { respond(s.Do(r)) }
	if hold == nil || !hold(r, carryOut) {
		carryOut()
	}
}

func (s *Store) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}

func (s *Store) Timeout() time.Duration { return time.Minute }

func (s *Store) StartUntil(ctx context.Context, r *kvpb.Request, _ time.Time, respond func(*kvpb.Response)) {
	s.Start(ctx, r, respond)
}

type (
	StartFunc   = func(*kvpb.Request, transact.Options, func(*kvpb.Response))
	RespondFunc = func(transact.Result)
)

func (s *Store) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond RespondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s *Store) StartTxnInternal(r *kvpb.Request, o transact.Options, respond RespondFunc) {
	s.Coordinate(s.StartInternal, r, o, respond)
}

// Coordinate imitates the router's transaction coordinator in a cluster with one shard. It converts a Txn request to
// a LargeTxn, which may use any keys of the shard. It sends the LargeTxn with the given StartFunc, where a test can
// intercept it.
func (s *Store) Coordinate(start StartFunc, r *kvpb.Request, o transact.Options, respond RespondFunc) {
	if s.Locked.Load() && o.MaxAborts == 1 {
		respond(transact.Result{Response: Refuse(kvpb.Reason_REASON_BUSY, ""), Conflict: new(partition.Hash(0))})
		return
	}
	if txn := r.GetTxn(); txn != nil {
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

// TxnOf returns the Txn of a Txn or LargeTxn request, and nil for any other request.
func TxnOf(r *kvpb.Request) *kvpb.TxnRequest { return cmp.Or(r.GetTxn(), r.GetLargeTxn().GetTxn()) }

// ReadEach answers a read-only Txn by calling s.Start for each of its Get operations. Use it in a fake store that
// generates values in Start instead of storing them. Start must call its callback before it returns.
func ReadEach(s resp.Store, r *kvpb.Request, respond RespondFunc) {
	result := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	for _, op := range r.GetTxn().ThenOps {
		s.Start(context.Background(), &kvpb.Request{Call: &kvpb.Request_Get{Get: op.GetGet()}}, func(got *kvpb.Response) {
			result.Answers = append(result.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got.GetGet()}})
		})
	}
	respond(transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}}})
}

// Do checks a request as a router does, and executes it.
func (s *Store) Do(r *kvpb.Request) *kvpb.Response {
	var d *kvpb.ErrorDetail
	switch {
	// These requests are not checked, because only the router itself can send them (StartInternal).
	case r.GetFetch() != nil, r.GetFetchNodes() != nil, r.GetScanPage() != nil, r.GetLargeTxn().GetPiece() != nil:
	case r.GetLargeTxn() != nil: // The data is one shard, which gets the whole transaction as its part.
		_, d = write.CheckRedisTxn(r.GetLargeTxn().Txn)
		d = cmp.Or(d, write.CheckWidePart(r.GetLargeTxn().Txn))
	case r.GetTxn() != nil:
		d = cmp.Or(request.CheckOwn(r), checkOneHash(r.GetTxn()))
	default:
		d = request.CheckOwn(r)
	}
	if d != nil {
		return kvpb.ErrorResponse(d)
	}
	response := s.Data.Do(r)
	size := response.SizeVT()
	if extra := work.Glance(size) + work.Bytes(size); extra >= work.Request { // A store reads the values, and then copies them.
		response.Work += uint32(extra)
	}
	return response
}

// Count is the number of requests so far.
func (s *Store) Count() int {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return len(s.Started)
}

func (s *Store) Scan(_ context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	for _, record := range s.Data.Scan(r) {
		if !yield(record) {
			break
		}
	}
	return nil
}

func (s *Store) ListKeys(_ context.Context, ranges []keyspace.Range, limit int, yield func(*kvpb.Record) bool) error {
	for _, r := range ranges {
		for _, record := range s.Data.Scan(&kvpb.ScanRequest{Start: r.Start, End: r.End, Limit: uint64(limit), KeysOnly: true}) {
			if !yield(record) {
				return nil
			}
		}
	}
	return nil
}

func (s *Store) CountKeys(context.Context, keyspace.Keyspace) (int64, error) {
	return 0, guard.ErrNoCounters
}

// Flush deletes key by key. The tests of package router cover the real steps.
func (s *Store) Flush(_ context.Context, ranges []keyspace.Range) *kvpb.ErrorDetail {
	for _, r := range ranges {
		for _, record := range s.Data.Scan(&kvpb.ScanRequest{Start: r.Start, End: r.End, KeysOnly: true}) {
			s.Data.Do(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: record.Key}}})
		}
	}
	return nil
}

func (s *Store) Ready() bool { return true }

func (s *Store) Status() resp.Status {
	return resp.Status{Shards: 16, ShardsWithLeader: 16, Copies: 3, RoutesVersion: 1, RoutesAge: time.Second}
}

// Refuse returns the response of a refused request.
func Refuse(r kvpb.Reason, message string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(r, "%s", message))
}

// Intercepted is a Store with a function that sees each request first. The function may block, or respond instead of
// the Store.
type Intercepted struct {
	*Store
	// Before sees each request first, on a goroutine of its own. If it returns a response, the Store is not asked.
	Before func(*kvpb.Request) *kvpb.Response
}

// Intercept wraps a Store, so that the given function sees each request first. If the function returns a response,
// the request does not reach the Store.
func Intercept(s *Store, before func(*kvpb.Request) *kvpb.Response) Intercepted {
	return Intercepted{Store: s, Before: before}
}

func (s Intercepted) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	go func() {
		if response := s.Before(r); response != nil {
			respond(response)
			return
		}
		s.Store.Start(ctx, r, respond)
	}()
}

func (s Intercepted) StartUntil(ctx context.Context, r *kvpb.Request, _ time.Time, respond func(*kvpb.Response)) {
	s.Start(ctx, r, respond)
}

func (s Intercepted) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}

func (s Intercepted) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond RespondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s Intercepted) StartTxnInternal(r *kvpb.Request, o transact.Options, respond RespondFunc) {
	s.Coordinate(s.StartInternal, r, o, respond)
}

// StartWait polls the shard until the key changes. Store.Count and Store.Hold do not see these polls.
func (s *Store) StartWait(ctx context.Context, key []byte, seen uint64, respond func(bool, uint64, *kvpb.ErrorDetail)) {
	wait := &kvpb.Request{Call: &kvpb.Request_Wait{Wait: &kvpb.WaitRequest{Key: key, Version: seen}}}
	go func() {
		for ctx.Err() == nil {
			if r := s.Data.Do(wait); r.GetError() != nil || r.GetWait().Changed {
				respond(r.GetWait().GetChanged(), r.GetWait().GetVersion(), r.GetError())
				return
			}
			time.Sleep(time.Millisecond)
		}
		respond(false, 0, nil)
	}()
}

// Keys lists all stored keys, including their namespace and database prefixes.
func (s *Store) Keys() (keys []string) {
	for _, record := range s.Data.Scan(&kvpb.ScanRequest{KeysOnly: true}) {
		keys = append(keys, string(record.Key))
	}
	return keys
}

// KeysOfRequest returns the keys that a request names, including their namespace and database prefixes.
func KeysOfRequest(r *kvpb.Request) (keys [][]byte) {
	for key := range write.TxnKeys(TxnOf(r)) {
		keys = append(keys, key)
	}
	for _, w := range r.GetBatchWrite().GetWrites() {
		keys = append(keys, write.Of(w).Key)
	}
	keys = append(keys, r.GetFetch().GetKeys()...)
	if keys == nil {
		keys = append(keys, request.Key(r))
	}
	return keys
}

// ExpectOnlyKeysOf checks that the requests in s.Started use only keys of the given namespace, and then clears that
// list. It also fails the test if the list is empty, because nothing would be checked. The list can be empty if a
// wrapper of the Store has answered all requests itself.
func ExpectOnlyKeysOf(t *testing.T, s *Store, n keyspace.Namespace) {
	t.Helper()
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if len(s.Started) == 0 {
		t.Fatal("the store has listed no request")
	}
	for _, r := range s.Started {
		for _, key := range KeysOfRequest(r) {
			if _, _, ok := n.Split(key); !ok && !bytes.Equal(key, functionkey.Of(n)) {
				t.Fatalf("a request of namespace %q has the key %q: %v", n.Name, key, r)
			}
		}
	}
	s.Started = nil
}

// IsCommit reports whether a request is a Txn or a LargeTxn. Tests use it to recognize the commit of a job.
func IsCommit(r *kvpb.Request) bool { return TxnOf(r) != nil }

// sessions is the state of the fake store that WithSessions returns. Like a real router, this store gives each
// request a sequence number. A shard uses the number to recognize a retry.
type sessions struct {
	*Store
	sequence uint64
}

// WithSessions returns a fake store that gives each write a client ID and a sequence number. The shard must then keep
// the write's result, to answer a retry with it.
func WithSessions() Intercepted {
	s := &sessions{Store: NewStore()}
	var mu sync.Mutex
	return Intercept(s.Store, func(r *kvpb.Request) *kvpb.Response {
		mu.Lock()
		defer mu.Unlock()
		s.sequence++
		r.Session = &kvpb.Session{Client: 1, Sequence: s.sequence, AnsweredBelow: s.sequence, FirstSentMs: uint64(time.Now().UnixMilli())}
		return s.Do(r)
	})
}

// checkOneHash refuses a transaction whose keys could lie in several shards. A router must send that as a LargeTxn (T2).
func checkOneHash(r *kvpb.TxnRequest) *kvpb.ErrorDetail {
	first := write.TxnKey(r)
	for key := range write.TxnKeys(r) {
		if partition.Of(key) != partition.Of(first) {
			return kvpb.Detail(kvpb.Reason_REASON_CROSS_SHARD, "the keys %.64q and %.64q have different hashes", first, key)
		}
	}
	return nil
}
