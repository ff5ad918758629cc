package dispatch

import (
	"context"

	"github.com/miruvor/miruvor/shard/request"
)

// A renewal of a lease or a lock that an overload refuses for long enough ends its session, and the overload may be a
// neighbour's. So a renewal within its user's bound (guard.Caller.MayRenew) is urgent: it passes the router's limits and those of
// the stream to its store. admission.renewals bounds how many do that at once. Further ones are ordinary requests.

// renewalPart is the part of Config.MaxInflight by which renewals may exceed it.
const renewalPart = 8

type renewalKey struct{}

// ForRenewal returns a context whose requests renew a lease of an etcd, which their encoding does not show.
func ForRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

// IsForRenewal reports whether a context comes from [ForRenewal].
func IsForRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }

func (f *flight) isRenewal() bool {
	return request.IsRenewal(f.req) || (f.caller.Protocol().Records != nil && IsForRenewal(f.ctx))
}

// takeReserve makes the flight urgent, if it is a renewal that may be.
func (f *flight) takeReserve() bool {
	renewals := &f.dispatcher.admission.renewals
	f.urgent = f.isRenewal() && f.caller.MayRenew() && renewals.TryAcquire(1)
	if f.urgent {
		f.reserved = renewals
	}
	return f.urgent
}
