package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// leaderlessAfter is how long a flight looks for a leader before it marks the shard's route (X26). The
// election after a crash usually takes less.
const leaderlessAfter = 150 * time.Millisecond

// StartFailFast is Start for a request of one hash, for which others wait. If its shard has no leader it
// fails early with NO_QUORUM, unless it may have taken effect.
func (d *Dispatcher) StartFailFast(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond, failFast: true})
}

// givesUp follows an attempt that has found no leader. It reports whether it has ended the flight.
func (f *flight) givesUp(why *kvpb.ErrorDetail) bool {
	if f.route == nil || f.atStore || f.stale || f.feed || f.parked {
		return false
	}
	if !f.route.Leaderless {
		if f.failedAttempts == 0 || time.Since(f.began) < leaderlessAfter {
			return false
		}
		f.dispatcher.cache.MarkLeaderless(f.route)
	}
	holdsLocks := f.step != nil && f.step.NoWait
	failFast := f.failFast || f.step != nil && f.step.FailFast
	if !holdsLocks && (!failFast || f.ambiguousErr != nil) {
		return false
	}
	f.lastErr = why
	f.expire()
	return true
}
