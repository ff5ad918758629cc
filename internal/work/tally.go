package work

import (
	"context"
	"sync/atomic"
)

// Tally adds up the work that stores report for a router's requests in one context, beyond [Request] for each. It is for
// a call whose requests do not show its client or its keys. The router's load statistics then leave out those requests,
// and the owner of the Tally reports the whole call. It is safe for concurrent use.
type Tally struct{ extra atomic.Int64 }

type tallyKey struct{}

// WithTally returns a context whose requests count in t.
func WithTally(ctx context.Context, t *Tally) context.Context {
	return context.WithValue(ctx, tallyKey{}, t)
}

// TallyOf returns the argument of [WithTally], or nil.
func TallyOf(ctx context.Context) *Tally {
	t, _ := ctx.Value(tallyKey{}).(*Tally)
	return t
}

// Add does nothing if t is nil.
func (t *Tally) Add(extra Units) {
	if t != nil {
		t.extra.Add(int64(extra))
	}
}

// Extra returns the sum so far.
func (t *Tally) Extra() Units { return Units(t.extra.Load()) }
