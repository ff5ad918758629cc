package resp

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Store is this package's interface to the router.
type Store interface {
	execute.Store
	// Scan passes records to the callback in key order, until the callback returns false.
	Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error
	// DeleteRange removes keys in bounded steps.
	DeleteRange(ctx context.Context, r *kvpb.DeleteRangeRequest) error
	// StartInternal is like Start, but checks no permissions. It is for a request on one hash that is sent for the
	// scripts of several users together. Only the options Until and FailFast apply.
	StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response))
	// StartTxnInternal is StartTxn without a check of rights, like StartInternal.
	StartTxnInternal(r *kvpb.Request, o transact.Options, respond func(transact.Result))
	// StartWait waits for a change of a key. The argument seen is the version that the caller knows, or zero for an
	// absent key. StartWait checks no permissions and charges no quota.
	//
	// It calls the callback once: when the key's version may differ from the known version, after about 20 s, when
	// ctx ends, or with an error. If the callback's first argument is true, its second is a version that the key has
	// had. The callback must not block.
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
	// Copies is the smallest number of replicas that any shard has. A majority of a shard's replicas has every write
	// that was acknowledged.
	Copies        int
	RoutesVersion uint64
	RoutesAge     time.Duration // negative until the first routes arrive
	Inflight      int64
}
