package fsm

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// feed records a shard's changes for watches, while a FeedSet command has switched recording on (F2, F3).
//
// The history is a sequence of records with consecutive numbers, so that it is written, read and trimmed without an
// iterator. The newest record is called the tail. The changes of an entry are appended to the tail, unless the tail
// is full. A follower applies dozens of entries in a batch, and so writes a few records instead of one for each
// entry. Every replica also has fewer records to delete later.
//
// Invariants:
//
//   - Where a record ends depends on the entries alone. A batch writes the tail as far as the tail has grown, and the
//     next batch writes the longer tail again.
//   - The versions within a record are consecutive.
//   - While the shard records, every change above History.Floor is in the records from History.First on. Only the
//     tail can still change, and the tail is not trimmed.
type feed struct {
	History
	tail historyRecord // the newest record, with the number Next-1; empty if there is none

	// The following fields say what the next Flush must write and delete.
	closed        []byte // the full records that are not yet flushed, encoded one after another
	closedEnds    []int  // the offset in f.closed at which each record ends
	tailChanged   bool
	trimmed       uint64 // the number of records just before First that are to be deleted
	boundsChanged bool

	unpublished bool // set if the history has changed since the last call of TakeHistory
}

// History says which changes a shard has stored.
type History struct {
	Recording bool
	// The stored records have the numbers in the range [First, Next).
	First, Next uint64
	// Floor is the version after which no change is missing, and Version is the shard's version. Both are current
	// only while the shard records changes.
	Floor, Version uint64
	// HeldUntilMs is the time, on the shard's clock, until which the shard must record changes for a backup (B8).
	HeldUntilMs uint64
	// The total sizes of the changes that were ever recorded, and of those that were trimmed.
	recordedBytes, trimmedBytes uint64

	recent recent
}

// Bytes is the size of the stored changes.
func (h *History) Bytes() uint64 { return h.recordedBytes - h.trimmedBytes }

// IsHeld reports whether a backup still needs the history at the given time on the shard's clock.
func (h *History) IsHeld(nowMs uint64) bool { return nowMs < h.HeldUntilMs }

// hasRecorded reports whether recording was ever switched on.
func (h *History) hasRecorded() bool { return h.Recording || h.Floor != 0 }

// TrimLimit is the number below which records may be trimmed.
func (h *History) TrimLimit() uint64 {
	if h.Recording && h.Next > h.First {
		return h.Next - 1
	}
	return h.Next
}

// record adds the writes of the entry that was just applied to the history. The slice holds no writes that were
// rolled back.
func (m *Machine) record(writes []write) {
	f := &m.feed
	version := m.state.Version() - uint64(len(writes))
	limit := fullTailBytes
	leads := m.state.LastLeader.Leader == m.peer
	if !leads {
		f.recent = recent{}
	}
	for i := range writes {
		if len(f.tail.changes) == 0 || len(f.tail.changes) >= limit || f.tail.last != version {
			f.beginRecord(version + 1)
		}
		limit = maxRecordBytes
		version++
		change := writes[i].change()
		f.add(&change, version, m.state.Time)
		if leads {
			change.Edit, change.EditAge = nil, 0 // watches do not need the edit
			f.recent.add(&change, version)
		}
	}
}

func (f *feed) beginRecord(first uint64) {
	if f.tailChanged {
		f.closed = f.tail.appendTo(f.closed)
		f.closedEnds = append(f.closedEnds, len(f.closed))
	}
	f.tail = historyRecord{first: first, changes: reuse(f.tail.changes, 8*fullTailBytes)}
	f.Next++
}

func (w *write) change() keys.Change {
	c := keys.Change{
		Type: w.record.Type, Op: w.cause.op,
		Key: w.key, Value: w.record.Value, Length: len(w.record.Value) + int(w.droppedBytes), Expiry: w.record.Expiry,
		Cause: uint8(w.cause.kind), Deleted: w.deleted, ExpiryGiven: w.cause.expiryGiven,
	}
	if e := w.cause.edit; e != nil {
		c.Edit, c.EditAge = e.runs, w.record.Version-e.from
	}
	return c
}

func (f *feed) add(c *keys.Change, version, time uint64) {
	before := len(f.tail.changes)
	f.tail.changes = keys.AppendChange(f.tail.changes, c, keys.MaxStoredValue)
	f.recordedBytes += uint64(len(f.tail.changes) - before)
	f.Version = version
	f.tail.last, f.tail.time, f.tail.recordedBytes = version, time, f.recordedBytes
	f.tailChanged = true
}

// reuse empties a buffer for reuse. It returns nil if the buffer is far larger than usual, because each of a store's
// hundreds of state machines could otherwise keep such a buffer.
func reuse(b []byte, usualBytes int) []byte {
	if cap(b) > 8*usualBytes {
		return nil
	}
	return b[:0]
}

// setFeed applies a FeedSet command. The time until which a backup holds the history can only be extended. Recording
// stays on until that time.
func (m *Machine) setFeed(c *command.Command) {
	f := &m.feed
	if until := c.HeldUntil(); until > f.HeldUntilMs {
		f.HeldUntilMs = until
		f.boundsChanged = true
	}
	m.setRecording(c.Number != 0 || f.IsHeld(m.state.Time))
}

func (m *Machine) setRecording(on bool) {
	f := &m.feed
	if f.Recording == on {
		return
	}
	f.Recording = on
	f.recent = recent{}
	f.Floor = m.state.Version()
	f.Version = f.Floor
	f.boundsChanged = true
}

// trim applies FeedTrim (F4).
func (m *Machine) trim(below uint64) error {
	f := &m.feed
	below = min(below, f.TrimLimit(), f.First+command.MaxTrim)
	if below <= f.First {
		return nil
	}
	last, err := m.historyRecord(below - 1)
	if err != nil {
		return err
	}
	f.trimmed += below - f.First
	f.First = below
	f.Floor = max(f.Floor, last.last)
	f.trimmedBytes = last.recordedBytes
	f.boundsChanged = true
	if f.First == f.Next {
		f.tail.changes = nil // the next change begins a record
	}
	return nil
}

// historyRecord returns the history record with the given number, even if the record is not flushed yet. The record
// must exist.
func (m *Machine) historyRecord(number uint64) (historyRecord, error) {
	f := &m.feed
	if number == f.Next-1 {
		return f.tail, nil
	}
	if first := f.firstClosed(); number >= first {
		return parseHistoryRecord(f.closedRecord(int(number - first)))
	}
	return readHistoryRecord(m.view, number)
}

// firstClosed returns the number of the first record in f.closed.
func (f *feed) firstClosed() uint64 { return f.Next - 1 - uint64(len(f.closedEnds)) }

func (f *feed) closedRecord(i int) []byte {
	if i == 0 {
		return f.closed[:f.closedEnds[0]]
	}
	return f.closed[f.closedEnds[i-1]:f.closedEnds[i]]
}

// flushFeed writes what the batch has changed in the history. The deletions come last, because they may delete
// records that the same batch writes.
func (m *Machine) flushFeed(b engine.Batch) {
	f, space := &m.feed, m.view.Space()
	for i := range f.closedEnds {
		m.key = keys.AppendHistory(m.key[:0], f.firstClosed()+uint64(i))
		b.Put(space, m.key, f.closedRecord(i))
	}
	if f.tailChanged {
		m.key = keys.AppendHistory(m.key[:0], f.Next-1)
		m.value = f.tail.appendTo(m.value[:0])
		b.Put(space, m.key, m.value)
	}
	for number := f.First - f.trimmed; number < f.First; number++ {
		m.key = keys.AppendHistory(m.key[:0], number)
		b.Delete(space, m.key)
	}
	if f.boundsChanged {
		b.Put(space, keys.HistoryBounds, f.encodeBounds())
	}
	f.closed = reuse(f.closed, 32*fullTailBytes)
	f.closedEnds = f.closedEnds[:0]
	f.trimmed = 0
	f.tailChanged, f.boundsChanged = false, false
	f.unpublished = true
}

// loadFeed reads the history's bounds and its newest record, the tail. The stored bounds omit the tail's number,
// because otherwise every batch would have to rewrite them.
func (m *Machine) loadFeed() error {
	f := &m.feed
	var err error
	if f.History, err = readBounds(m.view); err != nil {
		return err
	}
	f.Version = m.state.Version()
	f.unpublished = true
	if !f.hasRecorded() {
		return nil
	}
	_, end := keys.History.Bounds()
	it, err := m.view.Iterate(keys.AppendHistory(nil, f.First), end)
	if err != nil {
		return err
	}
	defer it.Close()
	if !it.Last() {
		return it.Err()
	}
	number, badKey := keys.ParseHistory(it.Key())
	tail, badValue := parseHistoryRecord(append([]byte(nil), it.Value()...))
	if err := errors.Join(badKey, badValue); err != nil {
		return fmt.Errorf("the newest record of the history: %w", err)
	}
	f.tail, f.Next, f.recordedBytes = tail, number+1, tail.recordedBytes
	return nil
}

// TakeHistory returns the history if it has changed since the last call, and otherwise nil. It
// must not be called while a batch is open.
func (m *Machine) TakeHistory() *History {
	if !m.feed.unpublished {
		return nil
	}
	m.feed.unpublished = false
	h := m.feed.History
	return &h
}

// History returns the history as the engine has it. It must not be called while a batch is open.
func (m *Machine) History() History {
	h := m.feed.History
	h.recent = recent{}
	return h
}

// Trim says what to trim from a history.
type Trim struct {
	// Below is the record number to pass in a FeedTrim command. It is zero if nothing is to be trimmed.
	Below uint64
	// OldestMs is the shard's time at the first record that stays.
	OldestMs uint64
}

// PlanTrim finds the history records to trim. It selects the records whose last change is older than the argument
// beforeMs. It selects further old records until the history fits into keepBytes bytes. If the shard no longer
// records changes, all records qualify. PlanTrim must not be called while a batch is open.
func (m *Machine) PlanTrim(beforeMs, keepBytes uint64) (Trim, error) {
	if err := m.Load(); err != nil {
		return Trim{}, err
	}
	f := &m.feed
	var plan Trim
	low, high := f.First, min(f.TrimLimit(), f.First+command.MaxTrim)
	if !f.Recording {
		low = high
	}
	for low < high {
		middle := low + (high-low)/2
		r, err := readHistoryRecord(m.view, middle)
		if err != nil {
			return Trim{}, err
		}
		if fromHere := f.recordedBytes - r.recordedBytes + uint64(len(r.changes)); r.time < beforeMs || fromHere > keepBytes {
			low = middle + 1
		} else {
			high, plan.OldestMs = middle, r.time
		}
	}
	if low > f.First {
		plan.Below = low
	}
	return plan, nil
}
