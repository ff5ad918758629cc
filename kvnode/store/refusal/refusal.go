// Package refusal builds the errors with which a store and its features refuse a request. A refusal
// promises that the request had no effect. The package has no state, and must not import kvnode/store.
package refusal

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// New returns a refusal of a request for a shard.
func New(reason kvpb.Reason, shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	return &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_REFUSED, Reason: reason, Shard: uint64(shard),
		Message: fmt.Sprintf(format, args...),
	}
}

// Busy returns a refusal that asks the router to send the request again after the given number of milliseconds.
func Busy(shard ident.ShardID, retryMs uint32, format string, args ...any) *kvpb.ErrorDetail {
	d := New(kvpb.Reason_REASON_BUSY, shard, format, args...)
	d.RetryAfterMs = retryMs
	return d
}

// AtLimit refuses a request that exceeds a limit.
func AtLimit(limit redislimit.Limit, shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	d := limit.Detail(format, args...)
	d.Shard = uint64(shard)
	return d
}

// ShuttingDown refuses a request because the store is stopping.
func ShuttingDown(store ident.StoreID, shard ident.ShardID) *kvpb.ErrorDetail {
	d := New(kvpb.Reason_REASON_SHUTTING_DOWN, shard, "store %v is stopping", store)
	d.Store = uint64(store)
	return d
}
