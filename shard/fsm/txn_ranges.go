package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// rangeSum is a fingerprint of a key range: the number of unexpired records, and the sum of their versions. When a
// script commits, the fingerprint shows whether a range that it has read is unchanged (X30).
//
// Two numbers are enough. A change either alters the count, or replaces old records with new ones. New records have
// higher versions, so a replacement raises the sum.
//
// Only a key that was created and then deleted goes unnoticed, as it does in the version check for a single key.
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

// rangesHold reports whether the key ranges that a transaction has read are all unchanged. It looks at buffered
// writes as well as at the engine. Replicas commit their buffered writes at different moments, so they could
// otherwise get different answers.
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

// sumStored counts the engine's records in the range of a CompareRange command, and adds up their versions. Keys with
// buffered writes are skipped, so the caller must add those. The scan stops early once the count exceeds the expected
// count, c.Number.
func (m *Machine) sumStored(c *command.Command) (sum rangeSum, err error) {
	it, err := m.Iterate(keys.DataBounds(c.Key, endOfRange(c)))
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

// firstLockInRanges looks for locks in the key ranges of the command's CompareRange comparisons. It returns the first
// lock that it finds, or nil.
//
// A lock on an absent key counts too. The lock's holder may have committed already, and be about to create the key in
// this shard (X6).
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

// endOfRange returns the exclusive end of the key range that a CompareRange command checks. The command itself holds
// the inclusive end, in c.Value.
func endOfRange(c *command.Command) []byte { return append(slices.Clip(c.Value), 0) }
