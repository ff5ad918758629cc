package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Queues finds the bounded gRPC queue that a request occupies. Each client stream is one queue, and all unary calls
// share another. The dispatcher uses this to keep requests that wait for an unavailable shard from filling a queue.
type Queues struct {
	unary budget.Budget // counts the waiting requests of unary calls
}

// NewQueues returns the queues for a Server. The argument is that server's Config.MaxInflightBytes.
func NewQueues(maxInflightBytes int64) *Queues {
	return &Queues{unary: budget.Budget{Max: maxUnaryCalls(maxInflightBytes)}}
}

type queueKey struct{}

// withQueue returns the context for the requests of one client's stream. The given budget counts the stream's
// requests that are waiting for a retry.
func withQueue(ctx context.Context, waiting *budget.Budget) context.Context {
	return context.WithValue(ctx, queueKey{}, waiting)
}

// Of implements dispatch.Config.QueueOf: it returns the budget that counts the waiting requests in a request's gRPC
// queue. It returns nil for other protocols, and for the calls that consist of many requests.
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
