package calls

import (
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
)

// GatherLimiter bounds the memory of values that a call holds while it waits for other shards. These are the values
// of a BatchGet, and the records that do not fit a scan's buffer.
//
// A scan must hold one record of every shard, even if those records exceed the limit. One call at a time is therefore
// exempt from the limit, so that every call can succeed when it runs alone.
type GatherLimiter struct {
	budget     budget.Budget
	exempting  atomic.Bool
	dispatcher *dispatch.Dispatcher // used to count the rejected calls
}

// NewGatherLimiter returns a limiter that lets all calls together hold the given number of bytes.
func NewGatherLimiter(maxBytes int64, d *dispatch.Dispatcher) *GatherLimiter {
	return &GatherLimiter{budget: budget.Budget{Max: maxBytes}, dispatcher: d}
}

// Join makes the limiter's bytes count toward the router's overall memory limit, through the given account.
func (l *GatherLimiter) Join(a *budget.Account) { l.budget.Join(a) }

// Used returns the bytes that all calls hold.
func (l *GatherLimiter) Used() int64 { return l.budget.Used() }

// Begin starts to count the bytes of one call. The caller must call End on the result.
func (l *GatherLimiter) Begin() *Gathering { return &Gathering{limiter: l} }

// Gathering counts the bytes that one call has charged to a GatherLimiter. It is safe for concurrent use.
type Gathering struct {
	limiter *GatherLimiter

	mu            sync.Mutex
	bytes         int
	exempt, ended bool
}

// Admit charges n bytes for a response, and returns that response. If the bytes do not fit, it returns a refusal
// instead.
func (g *Gathering) Admit(r *kvpb.Response, n int) *kvpb.Response {
	if n == 0 {
		return r
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch l := g.limiter; {
	case g.exempt, g.ended:
	case AcquireValues(&l.budget, n):
		g.bytes += n
	case l.exempting.CompareAndSwap(false, true):
		g.exempt = true
	default:
		return kvpb.ErrorResponse(l.dispatcher.Reject(dispatch.CauseUnreadResponses, dispatch.SlowRetryMS,
			"scans and batches hold %d MiB of values, this router's maximum%s: run fewer at once", l.budget.Limit()>>20, l.budget.Explain()))
	}
	return r
}

// Release gives back n bytes that Admit has charged.
func (g *Gathering) Release(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n = min(n, g.bytes)
	g.bytes -= n
	g.limiter.budget.Release(n)
}

// End gives back all bytes that the call has charged. Responses that arrive later are admitted without a charge.
func (g *Gathering) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = true
	g.limiter.budget.Release(g.bytes)
	if g.exempt {
		g.limiter.exempting.Store(false)
	}
}
