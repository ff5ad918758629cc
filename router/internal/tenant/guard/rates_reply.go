package guard

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// reply charges the replies of a protocol whose Caller serves one call, and whose replies have no bound that a quota could absorb.
//
// The same bytes are expected from a store, fetched, and sent, and a cache may spare the first two. So a reply pays the largest
// of the three sums. It does so in steps, each before the work that it pays for.
//
// A small reply is charged like a request. A large one is booked (see [bucket]), so that it refuses no call. Instead each of its
// steps waits for what has been booked before. The waits take at most half of the call's time. A reply that could not even begin
// by then is refused. One that has begun runs to its end, so that no list is too large for its quota.
type reply struct {
	// fetches is set by [Caller.PaceFetches].
	fetches atomic.Bool

	mu sync.Mutex
	replyTally
}

// replyTally begins anew after each message of a stream.
type replyTally struct {
	expected, fetched, charged int
	// patience is the uptime at which the waits end. The first step that is large sets it.
	patience time.Duration
	begun    bool
	// followsWrite says that a refusal would hide the outcome of a write. If the reply cannot begin in time, it becomes a debt.
	followsWrite, isDebt bool
}

// PaceFetches makes what the stores return a part of the call's reply. The call must pass [Caller.PaceFetch] before each request.
func (c *Caller) PaceFetches() {
	if c.limitsBytes() {
		c.reply.fetches.Store(true)
	}
}

func (c *Caller) limitsBytes() bool {
	return slices.ContainsFunc(c.accounts(), func(a *account) bool { return a.bytes != nil })
}

// ChargeFetched counts the response of a store. It does not block.
func (c *Caller) ChargeFetched(bytes int, ofWrite bool) {
	r := &c.reply
	if !r.fetches.Load() {
		c.ChargeResponse(bytes)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fetched += bytes
	r.followsWrite = r.followsWrite || ofWrite
}

// PaceFetch waits until the call may read more from a store. It passes the size of the response, or zero if that is unknown.
func (c *Caller) PaceFetch(ctx context.Context, bytes int) *kvpb.ErrorDetail {
	r := &c.reply
	if !r.fetches.Load() {
		return nil
	}
	r.mu.Lock()
	r.expected = max(r.expected, r.fetched) + bytes
	wait, d := c.chargeStep(ctx, r.expected, true)
	r.mu.Unlock()
	if wait > 0 {
		pause(ctx, wait, nil)
	}
	return d
}

// PaceReply waits until the call may send a message.
func (c *Caller) PaceReply(ctx context.Context, bytes int, mayRefuse bool) *kvpb.ErrorDetail {
	if !c.limitsBytes() {
		return nil
	}
	r := &c.reply
	r.mu.Lock()
	wait, d := c.chargeStep(ctx, max(bytes, r.fetched), mayRefuse)
	r.replyTally = replyTally{}
	r.mu.Unlock()
	if wait > 0 {
		pause(ctx, wait, nil)
	}
	return d
}

// chargeStep charges the reply up to a total, unless it refuses it. Both come with a wait, so that retries are slow too. The lock
// c.reply.mu must be held.
func (c *Caller) chargeStep(ctx context.Context, total int, mayRefuse bool) (wait time.Duration, _ *kvpb.ErrorDetail) {
	r, v, now := &c.reply, c.view.Load(), c.guard.uptime()
	if v == nil || total <= r.charged {
		return 0, nil
	}
	var slowest *account
	for _, a := range v.accounts {
		if backlog := a.bytes.backlog(now); a.bytes.isLarge(total) && backlog >= wait {
			slowest, wait = a, backlog
		}
	}
	if slowest != nil {
		if r.patience == 0 {
			r.patience = now + patienceOf(ctx)
		}
		left := max(0, r.patience-now)
		if wait > left && !r.begun {
			if mayRefuse && !r.followsWrite {
				return left, check{view: v, caller: c, action: "read"}.overRate(slowest, slowest.bytes, "bytes", wait)
			}
			r.isDebt = true
		}
		wait, r.begun = min(wait, left), true
	}
	for _, a := range v.accounts {
		if more := int64(total - r.charged); a.bytes.isLarge(total) && !r.isDebt {
			a.bytes.book(now, more)
		} else {
			a.bytes.spend(now, more)
		}
	}
	r.charged = total
	return wait, nil
}

func patienceOf(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline) / 2
	}
	return math.MaxInt64 / 2
}

func (b *bucket) isLarge(replyBytes int) bool {
	return b != nil && uint64(replyBytes) > max(minLargeReply, b.perSecond/largeReplyPart)
}
