package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// TimeReset records that a shard's time was set back, after wrong clocks had taken it into the future (R86).
type TimeReset struct {
	FromMs, ToMs uint64
	Version      uint64 // of the last write before the reset
}

func (t *TimeReset) stepMs() uint64 { return t.FromMs - t.ToMs }

// lastRedatedMs is the latest expiry time that is set back with the shard's time. Only short TTLs qualify, because a
// record does not say by which time its expiry was set.
func (t *TimeReset) lastRedatedMs() uint64 { return t.FromMs + min(t.stepMs(), maxRedatedTTLMs) }

// awaitsRedating reports whether a record's expiry has yet to be set back. Otherwise a lock that was taken in the wrong
// time would last until the clocks get there.
func (t *TimeReset) awaitsRedating(r *keys.Record) bool {
	return r.Version <= t.Version && t.FromMs < r.Expiry && r.Expiry <= t.lastRedatedMs()
}

// redate sets back an expiry that a write carries over, because the new version hides it from [Machine.PlanRedating]. The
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
	m.state.Time = toMs
	m.state.LastReset = TimeReset{FromMs: fromMs, ToMs: toMs, Version: m.state.Version()}
	m.sessions.restartAt(toMs)
	if f := &m.feed; f.HeldUntilMs > toMs {
		f.HeldUntilMs = toMs + max(f.HeldUntilMs, fromMs) - fromMs
		f.boundsChanged = true
	}
	return true, nil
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

// PlanRedating returns a command that gives keys the time to live that they had just before the last reset. It
// also resumes the pruning of sorted sets (C31).
//
// The search begins at the cursor, which is nil at first. The command is nil if it has found nothing, and "next" is nil at
// its end. Call it only when all applied writes have been committed to the engine.
func (m *Machine) PlanRedating(cursor []byte) (c *command.Command, next []byte, err error) {
	reset := m.state.LastReset
	if cursor == nil {
		cursor = keys.AppendExpiry(nil, reset.FromMs+1, nil)
	}
	it, err := m.Iterate(cursor, keys.AppendExpiry(nil, reset.lastRedatedMs()+1, nil))
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()
	var writes []command.Command
	for ok, seen, size := it.First(), 0, 0; ok; ok, seen = it.Next(), seen+1 {
		if seen == MaxReap || size >= maxRedatedBytes {
			next = bytes.Clone(it.Key())
			break
		}
		r, key, err := m.readIndexed(it.Key(), it.Value())
		if err != nil {
			return nil, nil, err
		}
		size += len(r.Value)
		// A gate would refuse the whole batch. A copy gets its new expiry from its original (G4).
		if kind := m.state.Gates.Of(key).Kind; kind == command.GateLoading || kind == command.GateMoved {
			continue
		}
		if reset.awaitsRedating(&r) {
			writes = append(writes, command.Command{
				Kind: command.Expire, Key: bytes.Clone(key), Expiry: command.Expiry{Lifetime: command.Until, Ms: r.Expiry - reset.stepMs()},
				Condition: command.Condition{Guard: command.IfVersion, Version: r.Version},
			})
		}
		if r.NeedsPrune(m.state.Time) {
			writes = append(writes, Reap(key, r.Version))
		}
	}
	if len(writes) > 0 {
		c = &command.Command{Kind: command.Batch, Writes: writes}
	}
	return c, next, it.Err()
}

// readIndexed returns the record that an entry of the expiry index names, or a zero record if there is none.
func (m *Machine) readIndexed(indexKey, indexValue []byte) (keys.Record, []byte, error) {
	_, key, _, err := keys.ParseExpiry(indexKey, indexValue)
	if err != nil {
		return keys.Record{}, nil, err
	}
	r, err := m.read(key)
	if r == nil {
		return keys.Record{}, key, err
	}
	return *r, key, err
}
