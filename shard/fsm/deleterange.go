package fsm

import (
	"bytes"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// deleteRange removes up to c.Number keys from the start of a range. It also finds keys whose writes have not reached
// the engine yet, so all replicas get the same result. Expired keys are removed, but not counted in Outcome.Deleted.
//
// The deletion stops at the first locked key, even if that key does not exist yet (X6). The lock may belong to a
// committed transaction that is about to create the key. Going past the lock would leave that key undeleted. It also
// stops at a locked range.
func (m *Machine) deleteRange(c *command.Command) (effect.Outcome, error) {
	limit, bytesLeft := int(c.Number), math.MaxInt
	switch {
	case c.WriterEpoch != 0 && m.state.Level >= past.Spread:
		bytesLeft = maxDeletedBytes
	case m.state.Level >= level.Flushes:
		bytesLeft = maxClientDeletedBytes
	}
	end, locked := c.Value, m.firstLock(c.Key, c.Value)
	if locked != nil {
		end = []byte(locked.key)
	}
	if l := m.firstRangeLock(c.Key, end); l != nil {
		end, locked = []byte(l.key), l
	}
	if locked != nil && locked.key == string(c.Key) {
		return m.refuseLocked(locked), nil
	}
	out, found, err := m.deleteFirst(c.Key, end, limit, bytesLeft)
	switch {
	case err != nil || locked == nil || out.ResumeKey != "":
	case found == 0:
		return m.refuseLocked(locked), nil
	default:
		out.ResumeKey = locked.key
	}
	return out, err
}

// deleteFirst removes records from the start of [start, end), until it has reached the limit of records or of bytes.
// If some are left, the outcome has a ResumeKey. The number is zero if the range had none.
func (m *Machine) deleteFirst(start, end []byte, limit, bytesLeft int) (effect.Outcome, int, error) {
	found, err := m.first(start, end, limit+1, bytesLeft)
	if err != nil {
		return effect.Outcome{}, 0, err
	}
	out := effect.Outcome{Applied: true}
	for i := range found {
		if i == limit || bytesLeft <= 0 {
			out.ResumeKey = string(found[i].key)
			break
		}
		bytesLeft -= found[i].stringBytes()
		if !found[i].record.Expired(m.state.Time) {
			out.Deleted++
		}
		if err := (counting{m}).omitted(found[i].key, found[i].omittedBytes); err != nil {
			return effect.Outcome{}, 0, err
		}
		removal := effect.Change{Key: found[i].key, Deleted: true, Replaced: &found[i].record, Kind: command.DeleteRange}
		if _, err := (records{m}).Write(removal); err != nil {
			return effect.Outcome{}, 0, err
		}
	}
	return out, len(found), nil
}

type foundRecord struct {
	key    []byte
	record keys.Record
	// omittedBytes is the original length of record.Value, if that value was dropped to save memory.
	omittedBytes int
}

// stringBytes is the same for a record of the engine and for one of the current batch.
func (f *foundRecord) stringBytes() int {
	if f.record.IsHead() {
		return 0
	}
	return f.omittedBytes + len(f.record.Value)
}

// first returns up to "limit" records from the beginning of the key range [start, end), in key order. The
// result may lack records behind the first one that follows "bytesLeft" bytes of strings.
func (m *Machine) first(start, end []byte, limit, bytesLeft int) ([]foundRecord, error) {
	found := m.overlaid(start, end)
	it, err := m.Iterate(keys.DataBounds(start, end))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	stored := 0
	for ok := it.First(); ok && stored < limit; ok = it.Next() {
		key := keys.UserKey(it.Key())
		if _, decided := m.overlay.get(key); decided {
			continue
		}
		r, err := keys.ParseRecord(it.Value())
		if err != nil {
			return nil, err
		}
		omitted := 0
		// Drop the value of a string, since only its length is needed. A collection's value must stay, because it
		// points to the B+tree nodes that must be deleted too (C8).
		if !r.IsHead() {
			omitted, r.Value = len(r.Value), nil
		}
		r.Value = bytes.Clone(r.Value) // the iterator's buffer is invalid once the iterator moves
		found = append(found, foundRecord{bytes.Clone(key), r, omitted})
		if bytesLeft <= 0 {
			break
		}
		bytesLeft -= omitted
		stored++
	}
	slices.SortFunc(found, func(a, b foundRecord) int { return bytes.Compare(a.key, b.key) })
	return found[:min(limit, len(found))], it.Err()
}

// overlaid returns the records that the current batch has written to keys in [start, end).
func (m *Machine) overlaid(start, end []byte) []foundRecord {
	var found []foundRecord
	for i := range m.overlay.written {
		w := &m.overlay.written[i]
		if !keyspace.Between(start, end).Contains(w.key) {
			continue
		}
		// Versions cannot tell the last write of a key, because a prune keeps the version.
		if r, _ := m.overlay.get(w.key); r != nil && m.overlay.index[string(w.key)] == i {
			found = append(found, foundRecord{key: w.key, record: *r})
		}
	}
	return found
}
