package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Queues counts the gRPC requests that are waiting for an unavailable shard. The dispatcher limits these counts, so
// that such requests cannot crowd out the requests for healthy shards.
//
// Waiting requests may use only a fraction of the limit on requests in flight. Each client stream has such a limit,
// and all unary calls share one.
type Queues struct {
	unary budget.Budget // counts the unary gRPC calls that are waiting, for example for a retry
}

// NewQueues returns a Queues. Pass the server's Config.MaxInflightBytes. It determines the limit on unary calls.
func NewQueues(maxInflightBytes int64) *Queues {
	return &Queues{unary: budget.Budget{Max: maxUnaryCalls(maxInflightBytes)}}
}

type queueKey struct{}

// withQueue attaches a counter to the context of one client's stream. The dispatcher uses it to limit how many of the
// stream's requests may be waiting for a retry.
func withQueue(ctx context.Context, waiting *budget.Budget) context.Context {
	return context.WithValue(ctx, queueKey{}, waiting)
}

// Of returns the Budget that limits how many requests from the same source may wait, for example for a retry. ctx is
// a request's context. Each gRPC stream has its own Budget, and all unary calls share one.
//
// The result is nil for other protocols, and for batches, scans, range deletions and watches.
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
