package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// timelineFormat is the first byte of an encoded Timeline. These uvarints follow: the fields of Redating, the number
// of jumps and the fields of each, the number of early expiries and the fields of each.
const timelineFormat = 1

// Timeline is what a shard remembers of its time, from past.TimeJumps on, to report the harm of wrong clocks (R87).
//
// When the time jumps, a shard cannot tell clocks that have stepped ahead from a pause in its writes. So it notes
// each jump, and whether data has expired across it. Once an entry carries an earlier time again, the jumps that
// explain the shard's lead were no pauses, and their data has expired early.
//
// A Timeline is never modified, so any goroutine may read it. It is stored apart from the [State], which every batch
// writes. No decision about a key depends on it.
type Timeline struct {
	// EarlyExpiries has the latest faults, oldest first.
	EarlyExpiries []EarlyExpiry
	Redating      Redating
	jumps         []jump // oldest first
}

// EarlyExpiry records that data may have expired early, because the shard's time was ahead.
type EarlyExpiry struct {
	// RightMs is the shard's last time before the fault, or zero if that is unknown.
	RightMs uint64
	// NoticedMs is when the fault was found, by the corrected clocks.
	NoticedMs uint64
	// aheadMs identifies the fault: a shard's time stands while it is ahead.
	aheadMs uint64
}

// jump lies between two entries that are at least minJumpMs apart. A shard's first entry jumps from zero.
type jump struct {
	fromMs, toMs uint64
	expired      bool // data whose life spanned the jump has expired since
}

func (j jump) sizeMs() uint64 { return j.toMs - j.fromMs }

// Timeline returns the timeline as of the last applied entry.
func (m *Machine) Timeline() *Timeline { return m.timeline }

// editTimeline replaces the timeline with a copy, which the caller may change at once.
func (m *Machine) editTimeline() *Timeline {
	t := *m.timeline
	t.jumps, t.EarlyExpiries = slices.Clone(t.jumps), slices.Clone(t.EarlyExpiries)
	m.timeline = &t
	return &t
}

// noteEntryTime must be called before the shard takes an entry's time.
func (m *Machine) noteEntryTime(ms uint64) {
	switch {
	case m.state.Level < past.TimeJumps:
	case ms >= m.state.Time+minJumpMs:
		m.editTimeline().addJump(jump{fromMs: m.state.Time, toMs: ms})
	case m.timeline.LacksEarlyExpiry(m.state.Time, ms):
		m.recordEarlyExpiry(ms)
	}
}

// addJump makes room by dropping the jump that is smallest for its age, and thus least likely to explain a lead.
func (t *Timeline) addJump(added jump) {
	if len(t.jumps) == maxJumps {
		staleness := func(j jump) uint64 { return (added.toMs - j.toMs) / j.sizeMs() }
		stalest := slices.MaxFunc(t.jumps, func(a, b jump) int { return cmp.Compare(staleness(a), staleness(b)) })
		t.jumps = slices.DeleteFunc(t.jumps, func(j jump) bool { return j == stalest })
	}
	t.jumps = append(t.jumps, added)
}

// noteRemovedExpiry must see each write, because any write can replace an expired record.
func (m *Machine) noteRemovedExpiry(c *effect.Change, nowMs uint64) {
	switch old := c.Replaced; {
	case old == nil:
	case old.Expired(nowMs), old.IsLease && c.Kind == command.Reap:
		m.noteExpired(old.StartMs(), old.Expiry)
	case c.Op != nil && c.Op.Code == collection.HReap:
		m.noteExpired(0, nowMs)
	}
}

// notePastExpiries notes the writes whose absolute expiry has passed by the shard's time. They store nothing.
func (m *Machine) notePastExpiries(c *command.Command) {
	if c.Expiry.Lifetime == command.Until && c.Expiry.Ms <= m.state.Time {
		m.noteExpired(0, c.Expiry.Ms)
	}
	for i := range c.Writes {
		m.notePastExpiries(&c.Writes[i])
	}
}

// noteExpired marks the jumps between the start of a TTL and its end, or only the newest if the start is unknown (zero).
// A standby marks none, because it reloads its keys after wrong clocks.
func (m *Machine) noteExpired(startMs, expiryMs uint64) {
	if m.state.Mode.Kind == command.Standby {
		return
	}
	for i, j := range slices.Backward(m.timeline.jumps) {
		if startMs > j.fromMs {
			return
		}
		if expiryMs > j.fromMs && !j.expired {
			m.editTimeline().jumps[i].expired = true
		}
		if startMs == 0 {
			return
		}
	}
}

// LacksEarlyExpiry reports whether an entry with the time nowMs would record an [EarlyExpiry] in a shard whose time is
// shardMs. The clocks must have returned into a jump. Otherwise they are more likely behind, which ends no TTL.
func (t *Timeline) LacksEarlyExpiry(shardMs, nowMs uint64) bool {
	if nowMs+minJumpMs > shardMs || t.hasRecorded(shardMs) {
		return false
	}
	suspects := t.explain(shardMs - nowMs)
	return len(suspects) > 0 && suspects[0].fromMs != 0 && nowMs < suspects[0].toMs && anyExpired(suspects)
}

func (t *Timeline) hasRecorded(shardMs uint64) bool {
	n := len(t.EarlyExpiries)
	return n > 0 && t.EarlyExpiries[n-1].aheadMs == shardMs
}

// explain returns the newest jumps that add up to a lead, oldest first, or nil if all of them do not.
func (t *Timeline) explain(leadMs uint64) []jump {
	sumMs := uint64(minJumpMs / 2) // the clocks of two leaders differ a little
	for i, j := range slices.Backward(t.jumps) {
		sumMs += j.sizeMs()
		if sumMs >= leadMs {
			return t.jumps[i:]
		}
	}
	return nil
}

func anyExpired(jumps []jump) bool {
	return slices.ContainsFunc(jumps, func(j jump) bool { return j.expired })
}

// mayHaveExpiredEarly judges a lead that an administrator has confirmed, and returns [EarlyExpiry.RightMs]. In doubt it
// reports a loss: no jump explains clocks that ran fast, and after a long fault a later pause can pass for the jump.
func (t *Timeline) mayHaveExpiredEarly(leadMs uint64) (rightMs uint64, may bool) {
	suspects := t.explain(leadMs)
	if len(suspects) == 0 {
		return 0, true
	}
	if anyExpired(suspects) {
		return suspects[0].fromMs, true
	}
	for _, j := range slices.Backward(t.jumps) {
		if j.expired && j.fromMs != 0 && j.sizeMs() >= leadMs {
			return j.fromMs, true
		}
	}
	return 0, false
}

// recordEarlyExpiry records the harm, if any, of a shard's time that is ahead of nowMs. A fault that is already
// recorded keeps its start, because a lead that has shrunk needs fewer jumps to explain it.
func (m *Machine) recordEarlyExpiry(nowMs uint64) {
	if m.timeline.hasRecorded(m.state.Time) {
		all := m.editTimeline().EarlyExpiries
		all[len(all)-1].NoticedMs = nowMs
		return
	}
	rightMs, may := m.timeline.mayHaveExpiredEarly(m.state.Time - nowMs)
	if !may {
		return
	}
	t := m.editTimeline()
	t.EarlyExpiries = append(t.EarlyExpiries, EarlyExpiry{RightMs: rightMs, NoticedMs: nowMs, aheadMs: m.state.Time})
	t.EarlyExpiries = t.EarlyExpiries[max(0, len(t.EarlyExpiries)-maxEarlyExpiries):]
}

func (m *Machine) flushTimeline(b engine.Batch) {
	if m.timeline != m.storedTimeline {
		m.storedTimeline = m.timeline
		b.Put(m.view.Space(), keys.Timeline, m.timeline.encode())
	}
}

// inheritTimeline gives the timeline to a child of a split. The child counts its redated keys anew, so that the
// parent's are not counted twice.
func (m *Machine) inheritTimeline(b engine.Batch, child engine.Space) {
	if m.state.Level >= past.TimeJumps {
		t := *m.timeline
		t.Redating = Redating{Pending: t.Redating.Pending}
		b.Put(child, keys.Timeline, t.encode())
	}
}

func (t *Timeline) encode() []byte {
	b := []byte{timelineFormat}
	add := func(fields ...uint64) {
		for _, v := range fields {
			b = binary.AppendUvarint(b, v)
		}
	}
	add(oneIf(t.Redating.Pending), t.Redating.expiring, t.Redating.Changed, uint64(len(t.jumps)))
	for _, j := range t.jumps {
		add(j.fromMs, j.toMs, oneIf(j.expired))
	}
	add(uint64(len(t.EarlyExpiries)))
	for _, e := range t.EarlyExpiries {
		add(e.RightMs, e.NoticedMs, e.aheadMs)
	}
	return b
}

func oneIf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

func (m *Machine) loadTimeline() error {
	b, ok, err := m.view.Get(keys.Timeline)
	if err != nil || !ok {
		return err
	}
	if err := keys.CheckFormat(b, timelineFormat); err != nil {
		return fmt.Errorf("timeline: %w", err)
	}
	r := parser{rest: b[1:]}
	t := &Timeline{Redating: Redating{Pending: r.uvarint() != 0, expiring: r.uvarint(), Changed: r.uvarint()}}
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		t.jumps = append(t.jumps, jump{fromMs: r.uvarint(), toMs: r.uvarint(), expired: r.uvarint() != 0})
	}
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		t.EarlyExpiries = append(t.EarlyExpiries, EarlyExpiry{RightMs: r.uvarint(), NoticedMs: r.uvarint(), aheadMs: r.uvarint()})
	}
	if r.short {
		return errors.New("timeline: it ends early")
	}
	m.timeline, m.storedTimeline = t, t
	return nil
}
