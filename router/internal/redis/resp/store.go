package resp

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Store is this package's interface to the router.
type Store interface {
	execute.Store
	// Scan passes records to the callback in key order, until the callback returns false.
	Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error
	// ListKeys is like Scan for the keys of ascending ranges, but shows them as they were at one moment. A limit of zero
	// means all.
	ListKeys(ctx context.Context, ranges []keyspace.Range, limit int, yield func(*kvpb.Record) bool) error
	// CountKeys returns how many keys a database of a namespace had at one moment, without a scan. It checks no
	// permissions. The error is guard.ErrNoCounters if a scan is needed.
	CountKeys(ctx context.Context, db keyspace.Keyspace) (int64, error)
	// Flush deletes all keys of the ranges at one moment, however many they are. It checks no permissions.
	Flush(ctx context.Context, ranges []keyspace.Range) *kvpb.ErrorDetail
	// StartInternal sends a request like Start, but leaves all permission checks to the caller. This lets the scripts
	// of different users share a request. The request's keys must have one partition hash. Of the options, only
	// o.Until, o.FailFast and o.User apply.
	StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response))
	// StartTxnInternal starts a transaction like StartTxn, but checks no permissions.
	StartTxnInternal(r *kvpb.Request, o transact.Options, respond func(transact.Result))
	// StartWait starts to wait until a key's version differs from "seen". Version zero stands for an absent key.
	// StartWait checks no permissions and charges no quota.
	//
	// The callback is called once, and must not block. If the key may have changed, the callback gets true and a
	// version that the key has had. It gets false if about 20 s pass without a change, if ctx ends, or if the wait
	// fails.
	StartWait(ctx context.Context, key []byte, seen uint64, respond func(changed bool, version uint64, err *kvpb.ErrorDetail))
	// Ready reports whether the router has routes. It is called for every command.
	Ready() bool
	// Status is what INFO and WAIT report.
	Status() Status
}

// Status is the state of the router and its view of the cluster.
type Status struct {
	Shards           int
	ShardsWithLeader int
	// Copies is the smallest number of replicas that any shard has. WAIT and WAITAOF compute their replies from it.
	Copies        int
	RoutesVersion uint64
	RoutesAge     time.Duration // the time since the router learned its routes; negative if it has none yet
	Inflight      int64
}
