package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// rangeSum summarises a range of keys, so that a commit can check that the range is unchanged since a script read it
// (X30).
//
// Any change alters either the number of live records or the sum of their versions. If the number stays the same, new
// records have replaced old records. Each write has a higher version than all earlier writes, so the sum has then
// grown. A key that was created and deleted again leaves no trace, as with the comparison of one absent key.
type rangeSum struct {
	records  int64
	versions uint64 // the sum of the records' versions, modulo 2^64
}

func (s *rangeSum) add(r *keys.Record, nowMs uint64) {
	if !r.Expired(nowMs) {
		s.records++
		s.versions += r.Version
	}
}

// rangesHold reports whether all compared ranges are unchanged. It merges the engine with the overlay, so
// the result does not depend on where a replica ends its batches.
func (m *Machine) rangesHold(compares []command.Command) (bool, error) {
	overlaid := m.overlaid(nil, nil)
	slices.SortFunc(overlaid, func(a, b foundRecord) int { return bytes.Compare(a.key, b.key) })
	for i := range compares {
		c := &compares[i]
		sum, err := m.sumStored(c)
		if err != nil {
			return false, err
		}
		at, _ := slices.BinarySearchFunc(overlaid, c.Key, func(f foundRecord, key []byte) int { return bytes.Compare(f.key, key) })
		for ; at < len(overlaid) && bytes.Compare(overlaid[at].key, c.Value) <= 0; at++ {
			sum.add(&overlaid[at].record, m.state.Time)
		}
		if sum != (rangeSum{c.Number, c.Condition.Version}) {
			return false, nil
		}
	}
	return true, nil
}

// sumStored adds up the records that the open batch has not written. It stops once it has found more records
// than the command expects.
func (m *Machine) sumStored(c *command.Command) (sum rangeSum, err error) {
	it, err := m.view.Iterate(keys.DataBounds(c.Key, endOfRange(c)))
	if err != nil {
		return sum, err
	}
	defer it.Close()
	for ok := it.First(); ok && sum.records <= c.Number; ok = it.Next() {
		if _, decided := m.overlay.get(keys.UserKey(it.Key())); decided {
			continue
		}
		record, err := keys.ParseRecord(it.Value())
		if err != nil {
			return sum, err
		}
		sum.add(&record, m.state.Time)
		if err := m.pauses.count(record.Value); err != nil {
			return sum, err
		}
	}
	return sum, it.Err()
}

// firstLockInRanges returns a lock in a range that a command compares, or nil. A lock on an absent key counts too:
// the transaction that creates the key may already be visible on all other shards (X6).
func (m *Machine) firstLockInRanges(c *command.Command) *lock {
	for i := range c.Writes {
		if part := &c.Writes[i]; part.Kind == command.CompareRange {
			if l := m.firstLock(part.Key, endOfRange(part)); l != nil {
				return l
			}
		}
	}
	return nil
}

// endOfRange is the first key after the range of a CompareRange.
func endOfRange(c *command.Command) []byte { return append(slices.Clip(c.Value), 0) }
