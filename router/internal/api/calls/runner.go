package calls

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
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

// Do executes one request and waits for its response.
func (c *Runner) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	if d := cmp.Or(request.Check(r), c.CheckServing(), Charge(ctx, r)); d != nil {
		return nil, kvpb.Error(d)
	}
	return c.Await(ctx, r)
}

// Await executes a request that has already been validated and charged to its quotas, and waits for the response.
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

// Charge counts a request from gRPC or HTTP against the caller's rate quotas. The Redis listener charges whole
// commands instead.
func Charge(ctx context.Context, r *kvpb.Request) *kvpb.ErrorDetail {
	return guard.From(ctx).Charge(func() (string, int, int) {
		_, keys := request.Parts(r)
		return request.Name(r), keys, r.SizeVT()
	})
}

// ChargeMany counts a multi-key call, such as a batch or a scan, against the user's rate quotas. It returns an error
// if a quota is used up.
func ChargeMany(ctx context.Context, name string, keys, bytes int) *kvpb.ErrorDetail {
	return guard.From(ctx).Charge(func() (string, int, int) { return name, keys, bytes })
}
