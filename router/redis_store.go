package router

import (
	"cmp"
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// redisStore implements resp.Store, the interface through which the Redis server reads and writes the cluster's data.
type redisStore struct {
	calls   *calls.Runner
	scanner *scan.Scanner
	kv      *kv.Service
}

// Start sends a request with the default timeout, because the Redis protocol has no deadlines.
func (s redisStore) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.StartUntil(ctx, r, time.Now().Add(s.calls.DefaultTimeout), respond)
}

// Timeout returns how long the method Start keeps retrying a request before it gives up.
func (s redisStore) Timeout() time.Duration { return s.calls.DefaultTimeout }

// StartUntil is like Start, but takes a deadline. It is for a command that has already used some of its time.
func (s redisStore) StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if d := cmp.Or(request.CheckOwn(r), s.calls.CheckServing()); d != nil {
		respond(kvpb.ErrorResponse(d))
		return
	}
	s.calls.Dispatcher.Start(ctx, r, deadline, respond)
}

var internalCtx = guard.Trusted(context.Background())

// StartInternal sends a request under the router's own identity. It works even while the router drains, so that
// running scripts can commit. A ScanPage gets the records of all shards that its range can have.
func (s redisStore) StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
	if page := r.GetScanPage(); page != nil && partition.OfKeys(page.Start, page.End) == partition.Whole {
		go func() { respond(s.scanner.Page(transact.WithFreeze(internalCtx, o.FreezeID), page, s.until(o))) }()
		return
	}
	// Validate the request. Skip that for Fetch, FetchNodes, ScanPage, LargeTxn and SetFreeze, because request.CheckOwn accepts
	// only the request types of the public API.
	if r.GetFetch() == nil && r.GetFetchNodes() == nil && r.GetScanPage() == nil && r.GetLargeTxn() == nil && r.GetSetFreeze() == nil {
		if d := request.CheckOwn(r); d != nil {
			respond(kvpb.ErrorResponse(d))
			return
		}
	}
	s.calls.Dispatcher.StartInternal(internalCtx, r, o, s.until(o), respond)
}

// StartWait asks a key's leader to respond when the key changes. It serves blocking commands.
func (s redisStore) StartWait(ctx context.Context, key []byte, seen uint64, respond func(bool, uint64, *kvpb.ErrorDetail)) {
	s.calls.Dispatcher.StartWait(ctx, key, seen, func(r *kvpb.Response) {
		respond(r.GetWait().GetChanged(), r.GetWait().GetVersion(), r.GetError())
	})
}

// Scan passes the records of all shards to the callback, in key order, until the callback returns false.
func (s redisStore) Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	return s.scanner.Each(ctx, r, yield)
}

// ListKeys passes the keys of the ranges to the callback, as they were at one moment.
func (s redisStore) ListKeys(ctx context.Context, ranges []keyspace.Range, limit int, yield func(*kvpb.Record) bool) error {
	return s.kv.EachOfOneState(ctx, ranges, &kvpb.ScanRequest{KeysOnly: true, Limit: uint64(limit)}, yield)
}

// CountKeys returns the size of a namespace's database at one moment. One shard needs no snapshot for that.
func (s redisStore) CountKeys(ctx context.Context, db keyspace.Keyspace) (int64, error) {
	if db.Namespace.Spread {
		return s.kv.CountOfOneState(ctx, db)
	}
	got := s.scanner.ReadCounters(context.Background(), db.Namespace)[0]
	return int64(got.Counters[db.DB].Keys), got.Err
}

// Flush deletes all keys of the ranges at one moment.
func (s redisStore) Flush(ctx context.Context, ranges []keyspace.Range) *kvpb.ErrorDetail {
	if d := s.calls.CheckServing(); d != nil {
		return d
	}
	return s.calls.Dispatcher.Flush(ctx, ranges, time.Now().Add(s.calls.DefaultTimeout))
}

// Ready reports whether the router has routes.
func (s redisStore) Ready() bool { return s.calls.Routes.Table() != nil }

// shardOf returns the shard of a key, or zero while the router has no routes.
func (s redisStore) shardOf(key []byte) ident.ShardID {
	if table := s.calls.Routes.Table(); table != nil {
		return table.Find(key).Shard
	}
	return 0
}

// Status summarizes the router's routing table, such as its age and how many shards have a leader. It also counts the
// requests in flight.
func (s redisStore) Status() resp.Status {
	st := resp.Status{Inflight: s.calls.Dispatcher.Inflight(), RoutesAge: -time.Millisecond}
	table := s.calls.Routes.Table()
	if table == nil {
		return st
	}
	st.RoutesVersion = table.Version.GetCounter()
	st.RoutesAge = time.Since(table.Learned)
	for _, route := range table.Routes() {
		st.Shards++
		if route.Leader != 0 && !route.Leaderless {
			st.ShardsWithLeader++
		}
		if copies := len(route.Stores); st.Copies == 0 || copies < st.Copies {
			st.Copies = copies
		}
	}
	return st
}

// StartTxn starts a transaction or an atomic batch, whose keys may lie in different shards. It refuses a request with
// too many keys or bytes even for a wide transaction (X50).
func (s redisStore) StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	if d := cmp.Or(checkLarge(r, &o), s.calls.CheckServing()); d != nil {
		respond(transact.Result{Response: kvpb.ErrorResponse(d)})
		return
	}
	s.calls.Dispatcher.StartTxn(ctx, r, o, s.until(o), respond)
}

// StartTxnInternal is like StartTxn, but runs under the router's own identity instead of a client's. It works even
// while the router is shutting down.
func (s redisStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	if d := checkLarge(r, &o); d != nil {
		respond(transact.Result{Response: kvpb.ErrorResponse(d)})
		return
	}
	s.calls.Dispatcher.StartTxn(internalCtx, r, o, s.until(o), respond)
}

func (s redisStore) until(o transact.Options) time.Time {
	if !o.Until.IsZero() {
		return o.Until
	}
	return time.Now().Add(s.calls.DefaultTimeout)
}

// checkLarge sets o.Wide if the transaction needs that.
func checkLarge(r *kvpb.Request, o *transact.Options) *kvpb.ErrorDetail {
	if r.GetBatchWrite().GetAtomic() {
		return request.CheckOwn(r)
	}
	wide, d := write.CheckRedisTxn(r.GetTxn())
	o.Wide = o.Wide || wide
	return d
}
