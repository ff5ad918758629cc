package guard

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// bucket is a token bucket whose balance can become negative. A response is paid for after its request was admitted,
// and may cost more tokens than are left. A large batch may even cost more than a full bucket holds. A nil bucket has
// no limit.
//
// A large [reply] is only booked: it moves paidAt, for which other large replies wait, and not fullAt, which refuses calls.
// While fullAt is behind, each call moves it by twice its cost. So calls keep half of the rate beside any replies, the replies
// keep the other half beside any calls, and together they stay within it.
type bucket struct {
	perSecond uint64       // the allowed rate for all routers together
	fullAt    atomic.Int64 // when the bucket will be full again, in terms of Guard.uptime
	paidAt    atomic.Int64 // the same, with what has only been booked

	part  atomic.Uint64 // the fraction of perSecond that this router allows, as the bits of a float64
	spent atomic.Int64  // tokens spent since bucket.measure last ran
	usage float64       // recent average use, as a fraction of perSecond; guarded by sharing.mu
}

// withRate returns b if b has this rate, and otherwise a new, full bucket. It returns nil for a rate of zero.
func (b *bucket) withRate(perSecond uint64) *bucket {
	switch {
	case perSecond == 0:
		return nil
	case b != nil && b.perSecond == perSecond:
		return b
	}
	return &bucket{perSecond: perSecond}
}

// wholeBucket returns a bucket that is not shared with other routers.
func wholeBucket(perSecond uint64) *bucket {
	b := &bucket{perSecond: perSecond}
	b.part.Store(math.Float64bits(1))
	return b
}

// A token bucket refuses requests while it is overdrawn. debt returns how much longer that will last, or zero if the
// bucket admits requests now.
func (b *bucket) debt(now time.Duration) time.Duration {
	if b == nil {
		return 0
	}
	return max(0, time.Duration(b.fullAt.Load())-now-burst+1)
}

// backlog is like debt, but includes what has only been booked.
func (b *bucket) backlog(now time.Duration) time.Duration {
	if b == nil {
		return 0
	}
	return max(0, time.Duration(b.paidAt.Load())-now-burst+1)
}

func (b *bucket) spend(now time.Duration, amount int64) {
	if b == nil || amount == 0 {
		return
	}
	cost := b.book(now, amount)
	for {
		old := b.fullAt.Load()
		if b.fullAt.CompareAndSwap(old, min(max(old, int64(now))+2*int64(cost), b.paidAt.Load())) {
			return
		}
	}
}

// book returns the time that the amount takes at this router's rate.
func (b *bucket) book(now time.Duration, amount int64) time.Duration {
	b.spent.Add(amount)
	cost := time.Duration(min(float64(amount)*float64(time.Second)/b.allowedPerSecond(), float64(maxDebt)))
	for {
		old := b.paidAt.Load()
		if b.paidAt.CompareAndSwap(old, int64(min(max(time.Duration(old), now)+cost, now+maxDebt))) {
			return cost
		}
	}
}

func (b *bucket) allowedPart() float64 { return math.Float64frombits(b.part.Load()) }

func (b *bucket) allowedPerSecond() float64 { return b.allowedPart() * float64(b.perSecond) }

// measure returns the fraction of the rate quota that this router has used recently. Refused requests spend no
// tokens, so a router that is out of tokens would look idle. In that state, measure returns at least the router's
// whole share of the quota.
func (b *bucket) measure(now, elapsed time.Duration) float64 {
	if b == nil {
		return 0
	}
	latest := float64(b.spent.Swap(0)) / float64(b.perSecond) / elapsed.Seconds()
	weight := 1 - math.Exp(-elapsed.Seconds()/usageMemory.Seconds())
	b.usage += weight * (latest - b.usage)
	if b.backlog(now) > 0 {
		return max(b.usage, b.allowedPart())
	}
	if b.usage < minUsage {
		return 0
	}
	return b.usage
}

// explainPart returns a suffix for the "over quota" error message. The suffix says how much of the cluster-wide rate
// this router allows. It is empty if the router allows the whole rate.
func (b *bucket) explainPart() string {
	if b.allowedPart() > 1-minUsage {
		return ""
	}
	return fmt.Sprintf(", of which the other routers leave %.0f to this one", math.Ceil(b.allowedPerSecond()))
}

func (g *Guard) uptime() time.Duration { return g.now().Sub(g.born) }

// Metered reports whether the caller's requests count against any quota. It uses the cached result of the last
// permission check, so it does not block.
func (c *Caller) Metered() bool {
	v := c.view.Load()
	return v != nil && len(v.accounts) > 0
}

// Charge counts a call against the caller's rate quotas. If a quota is used up, it returns BUSY and counts nothing. A
// call with n keys counts as max(1, n) requests. The callback returns the call's name and size, and runs only if a
// quota applies.
func (c *Caller) Charge(measure func() (action string, keys, bytes int)) *kvpb.ErrorDetail {
	return c.ChargeCall(func() (string, int, int, bool) {
		action, keys, bytes := measure()
		return action, keys, bytes, false
	})
}

// ChargeCall is like [Caller.Charge] for a call that may renew a lease or a lock.
func (c *Caller) ChargeCall(measure func() (action string, keys, bytes int, isRenewal bool)) *kvpb.ErrorDetail {
	v := c.current()
	if len(v.accounts) == 0 {
		return nil
	}
	action, keys, bytes, isRenewal := measure()
	k := check{view: v, caller: c, action: action}
	if isRenewal {
		return k.chargeRenewal(c.guard.uptime(), keys, bytes)
	}
	return k.chargeCall(c.guard.uptime(), keys, bytes)
}

func (k check) chargeCall(now time.Duration, keys, bytes int) *kvpb.ErrorDetail {
	for _, a := range k.accounts {
		b, unit := a.requests, "requests"
		if a.bytes.debt(now) > b.debt(now) {
			b, unit = a.bytes, "bytes"
		}
		if debt := b.debt(now); debt > 0 {
			return k.overRate(a, b, unit, debt)
		}
	}
	k.caller.ChargeMore(max(1, keys), bytes)
	return nil
}

func (k check) overRate(a *account, b *bucket, unit string, wait time.Duration) *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s is over its quota of %d %s per second%s: send less, or raise the quota",
		a.owner, b.perSecond, unit, b.explainPart())
	d.RetryAfterMs = retryAfterMs(wait)
	return k.overQuota(a, causeRate, "", d)
}

func retryAfterMs(wait time.Duration) uint32 { return uint32(wait.Milliseconds()) + 1 }

// ChargeResponse counts the bytes of a response against the caller's rate quotas. It does not block.
func (c *Caller) ChargeResponse(bytes int) { c.ChargeMore(0, bytes) }

// ChargeMore charges further requests and bytes to the rate quotas, for a call that was already admitted.
func (c *Caller) ChargeMore(requests, bytes int) {
	if v := c.view.Load(); v != nil {
		for _, a := range v.accounts {
			now := c.guard.uptime()
			a.requests.spend(now, int64(requests))
			a.bytes.spend(now, int64(bytes))
		}
	}
}

// Pace waits while the caller is over a rate quota. A running scan calls it, so that the quota slows
// the scan down instead of ending it with an error.
func (c *Caller) Pace(ctx context.Context) {
	for _, a := range c.current().accounts {
		now := c.guard.uptime()
		if debt := max(a.bytes.debt(now), a.requests.debt(now)); debt > 0 {
			select {
			case <-time.After(debt):
			case <-ctx.Done():
			}
		}
	}
}
