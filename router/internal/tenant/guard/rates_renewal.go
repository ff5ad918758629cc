package guard

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A renewal extends a lease or a lock. If a rate quota held it back, one client's large read could end the sessions of all others.
// So renewals have a bucket of their own, which no other call and no neighbour can empty. A renewal that finds it empty is an
// ordinary call, so that a call which only looks like a renewal gains at most renewalBytesPerSecond.

// renewer owns a bucket of renewals. The quotas of the cluster and of a namespace have none, because their clients are neighbours.
type renewer struct{ user, namespace string }

// renewals returns the caller's bucket, or nil if it has no access or is the router itself. A new policy refills all.
func (v *view) renewals() *bucket {
	if v.state == nil || v.err != nil {
		return nil
	}
	owner := renewer{namespace: v.namespace.GetName()}
	if v.user != nil {
		owner.user = v.user.Name()
	}
	found, ok := v.state.renewals.Load(owner)
	if !ok {
		found, _ = v.state.renewals.LoadOrStore(owner, wholeBucket(renewalBytesPerSecond))
	}
	return found.(*bucket)
}

// MayRenew reports whether the caller's renewals are within their own bound. It does not block.
func (c *Caller) MayRenew() bool {
	b := c.knownRenewals()
	return b != nil && b.debt(c.guard.uptime()) == 0
}

// ChargeRenewal counts a renewal that has ended: the bytes of its request and response, and the work that the store has reported.
func (c *Caller) ChargeRenewal(bytes, units int) {
	if b := c.knownRenewals(); b != nil {
		b.spend(c.guard.uptime(), int64(bytes+units-units%int(work.Millisecond)))
	}
}

func (c *Caller) knownRenewals() *bucket {
	if v := c.view.Load(); v != nil {
		return v.renewals()
	}
	return nil
}

// chargeRenewal admits a renewal, or refuses it until either its own bucket or the quotas have room.
func (k check) chargeRenewal(now time.Duration, keys, bytes int) *kvpb.ErrorDetail {
	own := k.renewals()
	debt := own.debt(now)
	if own != nil && debt == 0 {
		own.spend(now, renewalBytes)
		return nil
	}
	d := k.chargeCall(now, keys, bytes)
	if d != nil {
		d.RetryAfterMs = min(d.RetryAfterMs, retryAfterMs(cmp.Or(debt, maxDebt)))
	}
	return d
}
