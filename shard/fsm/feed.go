package fsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// feed keeps a shard's change history: the list of recent writes that watches read. A FeedSet command switches the
// recording on or off (F2, F3).
//
// The history is stored as consecutively numbered records, so that it can be written, read and trimmed without an
// iterator. New changes are appended to the newest record, called the tail, until it is full. One record can thus
// cover several log entries. This saves engine writes on followers, which apply dozens of entries in one batch. It
// also makes trimming cheaper.
//
// Invariants:
//
//   - Where a record ends depends on the entries alone, not on the batches. A batch writes the unfinished tail, and
//     the next batch overwrites it with a longer one.
//   - The versions within a record are consecutive.
//   - While recording is on, the stored records hold every change with a version above History.Floor. Only the tail
//     can still change, and the tail is not trimmed.
type feed struct {
	History
	// tail is the newest record of the change history, and has the number Next-1. It is empty if there is no record.
	tail historyRecord

	// The following fields say what the next Flush must write and delete.
	closed      []byte // closed holds the history records that have filled up since the last Flush, encoded back to back.
	closedEnds  []int  // for each record in feed.closed, the offset at which it ends
	tailChanged bool
	// "trimmed" is how many old records the next Flush must delete. Their numbers come directly before History.First.
	trimmed       uint64
	boundsChanged bool
	// ancestryChanged is set while History.Ancestry differs from the stored one.
	ancestryChanged bool
	// newValues holds the values that were kept since the last Flush, whose numbers come directly before Values.Next.
	// trimmedValues is to the values what "trimmed" is to the records.
	newValues     []historyRecord
	trimmedValues uint64

	// unpublished is set when the shard's history of recent writes has changed, but the store has not been told yet.
	// The store asks by calling TakeHistory.
	unpublished bool
}

// History describes a shard's change history, the stored list of recent writes that watches and backups read.
type History struct {
	Recording bool
	// First is the number of the oldest stored history record. Next is the number that the next new record gets.
	First, Next uint64
	// Floor and Version bound the change history: it holds all writes with a version in (Floor, Version]. Version is
	// the version of the shard's newest write. Both fields are up to date only while Recording is set.
	Floor, Version uint64
	// HeldUntilMs is the time, on the shard's clock, until which the shard must record changes for a backup (B8).
	HeldUntilMs uint64
	// recordedBytes is the total size of all changes ever added to the history. trimmedBytes is how much of that has
	// been deleted again.
	recordedBytes, trimmedBytes uint64

	// Ancestry is kept whether or not the shard records.
	Ancestry *Ancestry

	Values KeptValues
	recent recent
}

// Bytes returns the total size of the changes that the shard's change history now holds.
func (h *History) Bytes() uint64 { return h.recordedBytes - h.trimmedBytes }

// RecordedBytes returns the total size of the changes that were ever added to the history.
func (h *History) RecordedBytes() uint64 { return h.recordedBytes }

// IsHeld reports whether a backup requires the shard to keep recording its changes at the time nowMs, by the shard's
// clock.
func (h *History) IsHeld(nowMs uint64) bool { return nowMs < h.HeldUntilMs }

// hasRecorded reports whether the shard has ever kept a change history.
func (h *History) hasRecorded() bool { return h.Recording || h.Floor != 0 }

// TrimLimit returns the number of the first record that must stay in the shard's history of recent writes. All older
// records may be deleted. While the shard is recording writes, the limit protects the newest record.
func (h *History) TrimLimit() uint64 {
	if h.Recording && h.Next > h.First {
		return h.Next - 1
	}
	return h.Next
}

// record appends the writes of the entry just applied to the change history. The caller must not pass writes that were
// rolled back.
func (m *Machine) record(writes []write) {
	if isPrune := func(w write) bool { return w.keepsVersion }; slices.ContainsFunc(writes, isPrune) {
		writes = slices.DeleteFunc(slices.Clone(writes), isPrune)
	}
	f := &m.feed
	version := m.state.Version() - uint64(len(writes))
	limit := fullTailBytes
	leads := m.state.LastLeader.Leader == m.peer
	if !leads {
		f.recent = recent{}
	}
	var remaining uint64
	for i := range writes {
		if remaining == 0 {
			remaining = commitLength(writes[i:])
		}
		if len(f.tail.changes) == 0 || len(f.tail.changes) >= limit || f.tail.last != version {
			f.beginRecord(version + 1)
		}
		limit = maxRecordBytes
		version++
		change := writes[i].change()
		if m.state.Level >= past.WholeCommits {
			change.Remaining = remaining
		}
		remaining--
		if writes[i].keepsValue {
			change.Kept = f.keep(change.Value, version, m.state.Time)
		}
		f.add(&change, version, m.state.Time)
		if leads {
			// A leader also keeps its newest changes in memory, to serve watches quickly. Add this change there, but
			// without Edit, the list of a collection's changed elements. Only backups need that list.
			change.Edit, change.EditAge = nil, 0
			f.recent.add(&change, version)
		}
	}
}

// commitLength returns how many of the writes belong to the commit of the first.
func commitLength(writes []write) uint64 {
	n := 1
	for n < len(writes) && writes[n].commit == writes[0].commit {
		n++
	}
	return uint64(n)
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
		Key: w.key, Value: w.record.Value, Length: w.record.Len() + int(w.droppedBytes), Expiry: w.record.Expiry,
		Cause: uint8(w.cause.kind), Deleted: w.deleted, ExpiryGiven: w.cause.expiryGiven,
	}
	if w.record.IsChunked() {
		c.Type, c.Value = c.Type.Visible(), nil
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

// reuse empties a buffer, and keeps its capacity. If the buffer has grown far larger than usual, reuse returns nil to
// free the memory. A store has hundreds of state machines, so their oversized buffers would add up.
func reuse(b []byte, usualBytes int) []byte {
	if cap(b) > 8*usualBytes {
		return nil
	}
	return b[:0]
}

// setFeed applies a FeedSet command, which starts or stops recording the shard's writes for watches and backups. The
// command can also carry a deadline from a backup. Recording cannot be stopped before that deadline, and the deadline
// can only move later.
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
	f.Values.Keeping = false
	f.recent = recent{}
	f.Floor = m.state.Version()
	f.Version = f.Floor
	f.boundsChanged = true
}

// trim applies a FeedTrim command, which deletes the change history's records with numbers below the given one (F4).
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
		// The change history is now empty. Clear the in-memory copy of its last record, so that the next write begins
		// a new record.
		f.tail.changes = nil
	}
	return nil
}

// historyRecord returns the record with the given number, which must exist. A record that is not flushed yet is read
// from memory.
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

// Full records wait in f.closed for the next Flush. firstClosed returns the number that identifies the oldest of these.
func (f *feed) firstClosed() uint64 { return f.Next - 1 - uint64(len(f.closedEnds)) }

func (f *feed) closedRecord(i int) []byte {
	if i == 0 {
		return f.closed[:f.closedEnds[0]]
	}
	return f.closed[f.closedEnds[i-1]:f.closedEnds[i]]
}

// flushFeed adds the pending updates of the change history to the batch. Deletions come last, because a record may be
// both written and deleted in one batch.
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
	m.flushValues(b)
	if f.boundsChanged {
		b.Put(space, keys.HistoryBounds, f.encodeBounds())
	}
	f.closed = reuse(f.closed, 32*fullTailBytes)
	f.closedEnds = f.closedEnds[:0]
	f.trimmed = 0
	f.tailChanged, f.boundsChanged = false, false
	f.unpublished = true
}

// loadFeed loads the metadata and the newest record of the shard's history of recent writes. It finds the newest
// record with an iterator. Storing that record's number in the metadata would cost an extra write in every batch.
func (m *Machine) loadFeed() error {
	f := &m.feed
	var err error
	if f.History, err = readBounds(m.view); err != nil {
		return err
	}
	if f.Ancestry, err = readAncestry(m.view); err != nil {
		return err
	}
	f.Version = m.state.Version()
	f.unpublished = true
	if !f.hasRecorded() {
		return nil
	}
	it, err := m.Iterate(keys.AppendHistory(nil, f.First), keys.AppendKeptValue(nil, 0))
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

// TakeHistory returns the metadata of the shard's history of recent writes, which is needed to serve watches. It
// returns nil if nothing has changed since the last call. Call it only when all applied writes have been committed to
// the engine.
func (m *Machine) TakeHistory() *History {
	if !m.feed.unpublished {
		return nil
	}
	m.feed.unpublished = false
	h := m.feed.History
	m.feed.Shrink()
	h.Ancestry = h.Ancestry.in(&m.state)
	return &h
}

// History returns the metadata of the shard's history of recent writes. It clears the field "recent" in the result,
// which is only a cache of the newest writes. Call it only when all applied writes have been committed to the engine.
func (m *Machine) History() History {
	h := m.feed.History
	h.Ancestry, h.recent = h.Ancestry.in(&m.state), recent{}
	return h
}

// Trim says which old records to delete from a shard's change history.
type Trim struct {
	// Below is the argument for a FeedTrim or FeedTrimValues command, which deletes the records whose numbers are less
	// than Below. Zero means that there is nothing to delete.
	Below uint64
	// OldestMs is the timestamp of the oldest record that remains in the change history after the deletion. A
	// record's timestamp is the time of its last write. OldestMs is zero if the deletion goes as far as
	// History.TrimLimit or command.MaxTrim allows.
	OldestMs uint64
}

// PlanTrim chooses which old records to delete from the shard's history of recent writes. It selects the records that
// were last written before the time beforeMs. It then selects more, until the rest fits into keepBytes. If the
// history is switched off, age and size do not matter. One call selects at most command.MaxTrim records.
//
// Call PlanTrim only when all applied writes have been committed to the engine.
func (m *Machine) PlanTrim(beforeMs, keepBytes uint64) (Trim, error) {
	if err := m.Load(); err != nil {
		return Trim{}, err
	}
	f := &m.feed
	if !f.Recording && f.First < f.Next {
		return Trim{Below: min(f.Next, f.First+command.MaxTrim)}, nil
	}
	return m.planTrim(series{readHistoryRecord, f.First, f.TrimLimit(), f.recordedBytes}, beforeMs, keepBytes)
}

// series describes the history's records or the kept values, which are trimmed in the same way.
type series struct {
	read          func(view getter, number uint64) (historyRecord, error)
	first, limit  uint64 // the records from first up to limit, which is excluded, may be deleted
	recordedBytes uint64
}

func (m *Machine) planTrim(s series, beforeMs, keepBytes uint64) (Trim, error) {
	var plan Trim
	low, high := s.first, min(s.limit, s.first+command.MaxTrim)
	for low < high {
		middle := low + (high-low)/2
		r, err := s.read(m.view, middle)
		if err != nil {
			return Trim{}, err
		}
		if reset := m.state.LastReset; r.last <= reset.Version {
			r.time = min(r.time, reset.ToMs)
		}
		if fromHere := s.recordedBytes - r.recordedBytes + uint64(len(r.changes)); r.time < beforeMs || fromHere > keepBytes {
			low = middle + 1
		} else {
			high, plan.OldestMs = middle, r.time
		}
	}
	if low > s.first {
		plan.Below = low
	}
	return plan, nil
}
