package calls

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
)

// Runner runs requests for the listeners of one router. It is safe for concurrent use.
type Runner struct {
	Dispatcher *dispatch.Dispatcher
	Routes     *routes.Cache
	// DefaultTimeout bounds a request whose client set no deadline.
	DefaultTimeout time.Duration
	// Stopping is closed during the router's shutdown. From then on, new requests are refused.
	Stopping <-chan struct{}
	// Held bounds the memory of one protocol's admitted calls. It is nil unless the protocol has an account for that.
	Held *budget.Budget
}

// Await executes a request of an admitted call, and waits for the response.
func (c *Runner) Await(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	responses := make(chan *kvpb.Response, 1)
	c.Dispatcher.Start(ctx, r, c.Deadline(ctx), func(response *kvpb.Response) { responses <- response })
	return AwaitResponse(ctx, responses)
}

// AwaitResponse waits for the one response of a request, unless its client leaves first.
func AwaitResponse(ctx context.Context, responses <-chan *kvpb.Response) (*kvpb.Response, error) {
	select {
	case response := <-responses:
		return Unwrap(response)
	case <-ctx.Done():
	}
	if ClientGone(ctx) {
		return nil, status.FromContextError(ctx.Err()).Err() // the client is gone
	}
	return Unwrap(<-responses)
}

// Unwrap converts an error response into an error.
func Unwrap(response *kvpb.Response) (*kvpb.Response, error) {
	if d := response.GetError(); d != nil {
		return nil, kvpb.Error(d)
	}
	return response, nil
}

// ClientGone tells why a request's context has ended: true if the client canceled it, and false if it timed out.
//
// After a timeout, the caller should still wait for the request's response, which says whether the request may have
// taken effect. The wait is short, because the request has reached its deadline too.
func ClientGone(ctx context.Context) bool { return !errors.Is(ctx.Err(), context.DeadlineExceeded) }

// Deadline returns the deadline of a request. It is slightly before the client's own deadline, so that the router's
// timeout error arrives while the client is still waiting.
func (c *Runner) Deadline(ctx context.Context) time.Time {
	at, ok := ctx.Deadline()
	if !ok {
		return time.Now().Add(c.DefaultTimeout)
	}
	return at.Add(-min(time.Until(at)/10, maxDeadlineMargin))
}

// StepDeadline returns the deadline for one step of a long-running call. For example, a scan may have no overall time
// limit, but each request for a page has one.
func (c *Runner) StepDeadline(ctx context.Context) time.Time {
	deadline := time.Now().Add(c.DefaultTimeout)
	if at := c.Deadline(ctx); at.Before(deadline) {
		return at
	}
	return deadline
}

// CheckServing returns an error if the router is stopping.
func (c *Runner) CheckServing() *kvpb.ErrorDetail {
	select {
	case <-c.Stopping:
		return kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping: use another")
	default:
		return nil
	}
}

// CostOf is the cost of a call that is one request. The Redis listener charges whole commands instead.
func CostOf(r *kvpb.Request) Cost {
	_, keys := request.Parts(r)
	return Cost{Requests: keys, Bytes: r.SizeVT(), Action: request.Name(r), IsRenewal: request.IsRenewal(r)}
}

// CostOfMessage is the cost of a call that counts as one request, however many it causes.
func CostOfMessage[M interface{ SizeVT() int }](m M) Cost { return Cost{Bytes: m.SizeVT()} }
