package calls

import (
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
)

// GatherLimiter bounds the total memory that calls use while they collect results from several shards. Such a call
// holds the values from the faster shards until the others answer. The limit covers the values of BatchGet calls, and
// the oversized records of scans.
//
// One call at a time may exceed the limit, because a very large call could otherwise never succeed. For example, a
// scan must hold one record from every shard, however large the records are.
type GatherLimiter struct {
	budget     budget.Budget
	exempting  atomic.Bool
	dispatcher *dispatch.Dispatcher // used to count the rejected calls
}

// NewGatherLimiter returns a limiter that lets all calls together hold the given number of bytes.
func NewGatherLimiter(maxBytes int64, d *dispatch.Dispatcher) *GatherLimiter {
	return &GatherLimiter{budget: budget.Budget{Max: maxBytes}, dispatcher: d}
}

// Join puts the limiter under the router's overall memory limit. From then on, the limiter charges its bytes to the
// given account too.
func (l *GatherLimiter) Join(a *budget.Account) { l.budget.Join(a) }

// Used returns how many bytes of values are currently counted against the limit, over all calls.
func (l *GatherLimiter) Used() int64 { return l.budget.Used() }

// Begin starts to count the memory of the values that one call collects from shards. The caller must call End on the
// result.
func (l *GatherLimiter) Begin() *Gathering { return &Gathering{limiter: l} }

// Gathering counts the memory of the values that one call holds while it waits for more shards to answer. A
// GatherLimiter bounds the total of all calls. A Gathering is safe for concurrent use.
type Gathering struct {
	limiter *GatherLimiter

	mu            sync.Mutex
	bytes         int
	exempt, ended bool
}

// Admit reserves n bytes for a shard's response, and returns the response, or the refusal in its place.
func (g *Gathering) Admit(r *kvpb.Response, n int) *kvpb.Response {
	if d := g.Reserve(n); d != nil {
		return kvpb.ErrorResponse(d)
	}
	return r
}

// Reserve charges n bytes to the shared memory limit. If they do not fit, g is exempted from the limit. Only one
// Gathering at a time can be exempt. If another already is, Reserve returns a refusal.
func (g *Gathering) Reserve(n int) *kvpb.ErrorDetail {
	if n == 0 {
		return nil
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
		return l.dispatcher.Reject(dispatch.CauseUnreadResponses, dispatch.SlowRetryMS,
			"scans and batches hold %d MiB of values, this router's maximum%s: run fewer at once", l.budget.Limit()>>20, l.budget.Explain())
	}
	return nil
}

// Release stops counting n bytes against the memory limit. It undoes an earlier call of Admit.
func (g *Gathering) Release(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n = min(n, g.bytes)
	g.bytes -= n
	g.limiter.budget.Release(n)
}

// End releases all bytes that g has counted against the memory limit. Call it when the client's request is finished.
// If a shard's response arrives later, Admit accepts the response without counting it.
func (g *Gathering) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = true
	g.limiter.budget.Release(g.bytes)
	if g.exempt {
		g.limiter.exempting.Store(false)
	}
}
