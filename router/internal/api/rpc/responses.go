package rpc

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/shard/request"
)

// responseLimiter bounds the memory of large responses that gRPC clients have not read yet. gRPC itself buffers them
// without limit.
type responseLimiter struct {
	budget     *budget.Budget
	dispatcher *dispatch.Dispatcher // used to count the rejected requests
}

func (l *responseLimiter) busy() *kvpb.ErrorDetail {
	return l.dispatcher.Reject(dispatch.CauseUnreadResponses, dispatch.SlowRetryMS,
		"clients have not read %d MiB of responses, this router's maximum%s: read pending responses first",
		l.budget.Limit()>>20, l.budget.Explain())
}

// admit charges a response to the memory budget for responses that clients have not read yet. If the budget has no
// room, admit changes the response. A get then fails with BUSY. A write still reports its outcome, but without the
// keys' previous values.
func (l *responseLimiter) admit(r *kvpb.Response) *kvpb.Response {
	if !calls.AcquireValues(l.budget, calls.ResponseCost(r)) {
		request.OmitValues(r, l.busy)
	}
	return r
}
