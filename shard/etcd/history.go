package etcd

import "bytes"

// The timer of lease 0 looks after the history, in steps. A step compacts the changes that have become too old, moves the
// horizon to the floor of a grace period ago, and trims up to the horizon. All its progress is in the head, and is written
// with its deletions, so any replica can take the next step.

func (m *machine) compact(revision int64) error {
	switch {
	case revision <= m.head.Floor:
		return Compacted
	case revision > m.head.Revision:
		return FutureRevision
	}
	m.head.Floor = revision
	m.head.startRipening(m.nowMs)
	return m.schedule(m.head.graceMs())
}

func (m *machine) setHistory(ms uint64) error {
	if ms == m.head.HistoryMs {
		return nil
	}
	m.head.HistoryMs = ms
	return m.schedule(1)
}

// noteChanges arranges for new changes to be trimmed one day. While steps are behind, the next one gets twice the work that
// the changes will cause, so writers cannot outrun trimming (E8). The writer that doubles that step takes it at once, so no
// entry does much more than its own commands have caused.
func (m *machine) noteChanges(work int) error {
	if m.head.StepWork != 0 {
		m.head.StepWork = min(m.head.StepWork+2*uint64(work), maxStepWork)
	}
	if int(m.head.StepWork) >= 2*minStepWork.Get() && m.divides() {
		_, err := m.step()
		return err
	}
	return m.schedule(m.head.HistoryMs)
}

// schedule makes sure that a step comes within the given time.
func (m *machine) schedule(withinMs uint64) error {
	if m.head.TimerMs != 0 && m.head.TimerMs <= m.nowMs+withinMs {
		return nil
	}
	if m.head.TimerMs != 0 { // A reset of time sets the timer back, but not the head.
		timer, found, err := m.records.Get(m.prefix.Timer(0))
		if err != nil {
			return err
		}
		if found && timer.ExpiryMs <= m.nowMs+withinMs {
			m.head.TimerMs = timer.ExpiryMs
			return nil
		}
	}
	m.head.TimerMs = m.nowMs + withinMs
	return m.setTimer(0, withinMs, Timer{})
}

func (m *machine) step() (more bool, err error) {
	h := &m.head
	budget := max(int(h.StepWork), minStepWork.Get())
	h.TimerMs, h.StepWork = 0, 0
	if h.NextRestart != 0 {
		if err := m.restartTimers(); err != nil {
			return false, err
		}
	}
	waitMs, err := m.compactByAge(budget)
	if err != nil {
		return false, err
	}
	if h.Ripening != 0 && remainingMs(h.RipeningMs, h.graceMs(), m.nowMs) == 0 {
		h.moveHorizon(h.Ripening)
	}
	h.startRipening(m.nowMs)
	if err := m.trim(budget); err != nil {
		return false, err
	}
	if h.Ripening != 0 {
		waitMs = min(waitMs, remainingMs(h.RipeningMs, h.graceMs(), m.nowMs))
	}
	switch {
	case waitMs == 0 || h.IsTrimming() || h.NextRestart != 0:
		h.StepWork = uint64(minStepWork.Get())
		return true, m.schedule(1)
	case waitMs == never:
		return false, m.records.Delete(m.prefix.Timer(0))
	}
	return false, m.schedule(waitMs)
}

const never = ^uint64(0)

// remainingMs returns what is left of a period. One that began further in the future than it lasts is over, because its
// start comes from a wrong clock.
func remainingMs(startMs, lengthMs, nowMs uint64) uint64 {
	if startMs > nowMs+lengthMs || startMs+lengthMs <= nowMs {
		return 0
	}
	return startMs + lengthMs - nowMs
}

func (h *Head) graceMs() uint64 { return min(h.HistoryMs, maxGraceMs) }

// startRipening begins the grace period of the floor, unless an earlier floor is still in its own.
func (h *Head) startRipening(nowMs uint64) {
	if h.Ripening == 0 && h.Floor > h.Horizon {
		h.Ripening, h.RipeningMs = h.Floor, nowMs
	}
}

// moveHorizon also makes trimming visit the former horizon's revision again, whose events it has had to keep (E7).
func (h *Head) moveHorizon(to int64) {
	if again := (Position{Revision: h.Horizon}); again.Before(h.Trimmed) {
		h.Trimmed = again
	}
	h.Horizon, h.Ripening, h.RipeningMs = to, 0, 0
}

// compactByAge moves the floor to the latest revision that is older than the history. It returns how long the next call
// can wait: zero if the budget has run out, and "never" if no change is above the floor.
func (m *machine) compactByAge(budget int) (waitMs uint64, err error) {
	h := &m.head
	waitMs = never
	if h.Floor == h.Revision {
		return waitMs, nil
	}
	err = m.records.Walk(m.prefix.Change(After(h.Floor)), m.prefix.Change(After(h.Revision)), func(record, value []byte) bool {
		at, ok := m.prefix.PositionOf(record)
		c, err := DecodeChange(value)
		if left := remainingMs(c.TimeMs, h.HistoryMs, m.nowMs); err == nil && left > 0 {
			waitMs = max(left, min(h.HistoryMs, agingPauseMs))
			return false
		}
		if ok {
			h.Floor = at.Revision
			budget -= changeWork + len(value)
		}
		if budget <= 0 {
			waitMs = 0
		}
		return budget > 0
	})
	return waitMs, err
}

// work is what a step counts for trimming the change.
func (c *Change) work() int { return changeWork + len(c.Key) + c.Size + c.PreviousSize }

// trim removes what the changes up to the horizon have made obsolete. It leaves damaged records alone.
func (m *machine) trim(budget int) error {
	h := &m.head
	if !h.IsTrimming() {
		return nil
	}
	var changes []Change
	next := After(h.Horizon)
	err := m.records.Walk(m.prefix.Change(h.Trimmed), m.prefix.Change(next), func(record, value []byte) bool {
		at, ok := m.prefix.PositionOf(record)
		if ok && budget <= 0 {
			next = at
			return false
		}
		c, err := DecodeChange(value)
		if err != nil || c.At != at {
			budget -= changeWork + len(value)
			return true
		}
		budget -= c.work()
		if c.Exists() {
			changes = append(changes, Change{Entry: c.Entry})
		} else {
			changes = append(changes, Change{Entry: c.Entry, Key: bytes.Clone(c.Key)})
		}
		return true
	})
	for i := 0; i < len(changes) && err == nil; i++ {
		err = m.trimChange(&changes[i])
	}
	h.Trimmed = next
	return err
}

// trimChange deletes the value that a change has replaced. A deletion also removes itself, and its entry unless a later
// change has replaced that. Every event of the horizon's own revision stays, because a watch may start there (E7).
func (m *machine) trimChange(c *Change) error {
	if c.Replaces() && c.Previous.Revision < m.head.Horizon {
		if err := m.records.Delete(m.prefix.Change(c.Previous)); err != nil {
			return err
		}
	}
	if c.Exists() || c.At.Revision == m.head.Horizon {
		return nil
	}
	if err := m.trimEntry(c); err != nil {
		return err
	}
	return m.records.Delete(m.prefix.Change(c.At))
}
