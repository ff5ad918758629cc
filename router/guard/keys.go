package guard

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// countInterval is the least time between two counts for one quota.
	countInterval = time.Second
	// pausePerCount is the ratio of pauses to counting, over all quotas.
	pausePerCount = 20
	// maxFailedCount is the most that a failed count adds to the pause: it was mostly waiting.
	maxFailedCount = time.Second
)

// keyQuota limits the keys in some spans. Stores do not know who wrote a key, and expire keys
// by themselves, so the router counts by scanning.
type keyQuota struct {
	limit   uint64
	spans   []Span
	counted atomic.Uint64 // at the last count, which stops at limit
	due     time.Time     // of the next count; owned by CountKeys
}

// Counter counts the keys of a span, up to a limit.
type Counter func(ctx context.Context, s Span, limit uint64) (uint64, error)

// CountKeys keeps the quotas of keys up to date until ctx ends. Without any it waits for a new policy.
func (g *Guard) CountKeys(ctx context.Context, count Counter, log *slog.Logger) {
	ctx = Trusted(ctx)
	for ctx.Err() == nil {
		s := g.state.Load()
		var limited []*account
		for _, a := range s.accounts {
			if a.keys != nil {
				limited = append(limited, a)
			}
		}
		for _, a := range limited {
			began := g.now()
			if began.Before(a.keys.due) {
				continue
			}
			err := a.keys.recount(ctx, count)
			took := g.now().Sub(began)
			if err != nil && ctx.Err() == nil {
				log.Warn("cannot count keys for a quota; the last count stays in force", "of", a.owner, "cause", err)
				took = min(took, maxFailedCount)
			}
			a.keys.due = g.now().Add(took * pausePerCount * time.Duration(len(limited)))
		}
		var next <-chan time.Time
		if len(limited) > 0 {
			next = time.After(countInterval)
		}
		select {
		case <-next:
		case <-s.replaced:
		case <-ctx.Done():
		}
	}
}

func (q *keyQuota) recount(ctx context.Context, count Counter) error {
	room := q.limit
	for _, s := range q.spans {
		n, err := count(ctx, s, room)
		if err != nil {
			return err
		}
		room -= min(n, room)
		if room == 0 {
			break
		}
	}
	q.counted.Store(q.limit - room)
	return nil
}

func (k check) roomForKey(key []byte) *kvpb.ErrorDetail {
	for _, a := range k.accounts {
		if a.keys != nil && a.keys.counted.Load() == a.keys.limit {
			return k.overQuota(a, causeKeys, describeKey(key), kvpb.Detail(kvpb.Reason_REASON_QUOTA_EXCEEDED,
				"%s has reached its quota of %d keys, and this write could add one: delete keys, or raise the quota", a.owner, a.keys.limit))
		}
	}
	return nil
}
