package fsm

import (
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// TimeReset records that a shard's time was set back, after wrong clocks had taken it into the future (R86).
type TimeReset struct {
	FromMs, ToMs uint64
	Version      uint64 // of the last write before the reset
}

func (t *TimeReset) stepMs() uint64 { return t.FromMs - t.ToMs }

// lastRedatedMs is the latest expiry time that is set back with the shard's time. Only short TTLs qualify, because
// below past.TimeJumps a record does not say by which time its expiry was set.
func (t *TimeReset) lastRedatedMs() uint64 { return t.FromMs + min(t.stepMs(), maxRedatedTTLMs) }

// awaitsRedating guesses whether a record's expiry has yet to be set back. It is the rule of the [Redating] below
// past.TimeJumps.
func (t *TimeReset) awaitsRedating(r *keys.Record) bool {
	return r.Version <= t.Version && t.FromMs < r.Expiry && r.Expiry <= t.lastRedatedMs()
}

// redate sets back an expiry that a write carries over, because the new version hides it from that rule. The
// key stays alive at nowMs, as the rest of its transaction expects.
func (t *TimeReset) redate(c *effect.Change, nowMs uint64) {
	if nowMs < t.FromMs && c.Replaced != nil && c.Record.Expiry == c.Replaced.Expiry && t.awaitsRedating(c.Replaced) {
		c.Record.Expiry = max(c.Record.Expiry-t.stepMs(), nowMs+1)
	}
}

// resetTime applies a ResetTime command. It has no effect while expired data is stored, because that would reappear.
func (m *Machine) resetTime(toMs uint64) (applied bool, err error) {
	fromMs := m.state.Time
	if fromMs < toMs+command.MinResetMs {
		return false, nil
	}
	if expired, err := m.holdsExpired(); expired || err != nil {
		return false, err
	}
	if m.state.Level >= past.TimeJumps {
		m.resetTimeline(toMs)
	}
	m.state.Time = toMs
	m.thawLapsed()
	m.state.LastReset = TimeReset{FromMs: fromMs, ToMs: toMs, Version: m.state.Version()}
	m.sessions.restartAt(toMs)
	if f := &m.feed; f.HeldUntilMs > toMs {
		f.HeldUntilMs = toMs + max(f.HeldUntilMs, fromMs) - fromMs
		f.boundsChanged = true
	}
	return true, nil
}

// resetTimeline records what the wrong time has cost, forgets its jumps, and begins the [Redating].
func (m *Machine) resetTimeline(toMs uint64) {
	if m.state.Mode.Kind != command.Standby {
		m.recordEarlyExpiry(toMs)
	}
	t := m.editTimeline()
	t.jumps = slices.DeleteFunc(t.jumps, func(j jump) bool { return j.toMs > toMs })
	t.Redating = Redating{Pending: true, expiring: m.expiry.indexed}
}

func (m *Machine) holdsExpired() (bool, error) {
	isDue := func(f foundRecord) bool { return f.record.Due() != 0 && f.record.Due() <= m.state.Time }
	if slices.ContainsFunc(m.overlaid(nil, nil), isDue) {
		return true, nil
	}
	it, err := m.Iterate(keys.AppendExpiry(nil, 0, nil), keys.AppendExpiry(nil, m.state.Time+1, nil))
	if err != nil {
		return false, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		_, key, _, err := keys.ParseExpiry(it.Key(), it.Value())
		if err != nil {
			return false, err
		}
		if _, rewritten := m.overlay.get(key); !rewritten {
			return true, nil
		}
	}
	return false, it.Err()
}

// restartAt empties the table, and accepts only the writes that are first sent from the given time on. An outcome that
// stayed would take the floor into the future when it is evicted, and so stop all writes.
func (s *sessions) restartAt(ms uint64) {
	for _, at := range s.slots[s.head:] {
		s.evict(at)
	}
	s.floor, s.floorChanged = ms-1, true
}

// predatesReset reports whether a request's timestamp shows that its leader admitted it before the time was set back.
// The shard no longer knows whether it has applied or aborted such a request.
func (m *Machine) predatesReset(ms uint64) bool {
	return m.state.LastReset != TimeReset{} && command.IsFromFuture(ms, m.state.Time)
}
