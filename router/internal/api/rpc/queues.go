package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Queues counts the gRPC requests that are waiting for an unavailable shard, so that they cannot crowd out the
// requests for other shards.
//
// Each client stream has a limit on requests in flight, and all unary calls share another limit. The dispatcher lets
// waiting requests fill only a fraction of each limit.
type Queues struct {
	unary budget.Budget // counts the unary gRPC calls that are waiting, for example for a retry
}

// NewQueues returns a Queues, which counts the gRPC requests that wait for an unavailable shard. Pass the server's
// Config.MaxInflightBytes. It determines the limit on unary calls.
func NewQueues(maxInflightBytes int64) *Queues {
	return &Queues{unary: budget.Budget{Max: maxUnaryCalls(maxInflightBytes)}}
}

type queueKey struct{}

// withQueue attaches a counter to the context of one client's stream. The dispatcher uses it to limit how many of the
// stream's requests may be waiting for a retry.
func withQueue(ctx context.Context, waiting *budget.Budget) context.Context {
	return context.WithValue(ctx, queueKey{}, waiting)
}

// Of takes a request's context, and returns the counter to charge while that request waits, for example for a retry.
// The dispatcher uses these counters to limit the number of waiting requests.
//
// Each gRPC stream has its own counter, and all unary calls share one. The result is nil for other protocols, and for
// batches, scans, range deletions and watches.
func (q *Queues) Of(ctx context.Context) *budget.Budget {
	if queue, ok := ctx.Value(queueKey{}).(*budget.Budget); ok {
		return queue
	}
	switch method, _ := grpc.Method(ctx); plainkeys.KVMethod(method) {
	case "", kvpb.KV_BatchGet_FullMethodName, kvpb.KV_BatchWrite_FullMethodName, kvpb.KV_Scan_FullMethodName, kvpb.KV_DeleteRange_FullMethodName,
		kvpb.KV_Watch_FullMethodName, kvpb.KV_Watches_FullMethodName:
		return nil
	}
	return &q.unary
}
