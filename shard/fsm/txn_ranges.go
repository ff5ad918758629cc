package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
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

// walkRanges implements effect.Evaluator.WalkRanges.
//
// Only the walk of a CompareCount has a limit, and counts towards the work of its entry. Both depend on the stored
// records alone, which all replicas meet in the same order. They must not depend on tombstones, or on which records are
// still buffered (X39).
func (m *Machine) walkRanges(ofKeys, ranges []command.Command, nowMs uint64) (w effect.Walk, err error) {
	buffered := m.overlaidAround(ranges)
	records, size := 0, uint64(0)
	for i := range ranges {
		c, sum := &ranges[i], rangeSum{}
		isCount := c.Kind == command.CompareCount
		err := m.walk(c.Key, endOfRange(c), buffered, func(f *foundRecord) bool {
			sum.add(&f.record, nowMs)
			if w.Proven < len(ofKeys) && f.proves(&ofKeys[w.Proven], nowMs) {
				w.Proven++
			}
			if isCount {
				records++
				size += uint64(f.stringBytes())
				w.TooLarge = records > m.txns.limits.rangeRecords || size > m.txns.limits.rangeBytes
			} else {
				m.glancedBytes += int64(f.stringBytes())
			}
			return sum.records <= c.Number && !w.TooLarge
		})
		if isCount {
			w.Work = (i+1)*minNodeBytes + int((uint64(records)*minNodeBytes+size)/copyDiscount)
		}
		if err != nil || w.TooLarge || sum.records != c.Number || (!isCount && sum.versions != c.Condition.Version) {
			return w, err
		}
	}
	w.Held = true
	return w, nil
}

// proves reports whether c compares this record's version, and holds.
func (f *foundRecord) proves(c *command.Command, nowMs uint64) bool {
	return c.Condition.Guard == command.IfVersion && c.Condition.Version == f.record.Version && bytes.Equal(c.Key, f.key) &&
		!f.record.Expired(nowMs) && !f.record.HasExpiredFields(nowMs)
}

// overlaidAround returns the buffered records from the lowest start of the ranges to their highest end, sorted by key.
func (m *Machine) overlaidAround(ranges []command.Command) []foundRecord {
	start, end := ranges[0].Key, endOfRange(&ranges[0])
	for i := range ranges {
		if bytes.Compare(ranges[i].Key, start) < 0 {
			start = ranges[i].Key
		}
		if e := endOfRange(&ranges[i]); len(e) == 0 || !keyspace.Below(e, end) {
			end = e
		}
	}
	found := m.overlaid(start, end)
	slices.SortFunc(found, func(a, b foundRecord) int { return bytes.Compare(a.key, b.key) })
	return found
}

// walk visits the records in [start, end) in the order of their keys, expired or not, until visit returns false. It
// merges those of the engine with the sorted ones that are still buffered.
func (m *Machine) walk(start, end []byte, buffered []foundRecord, visit func(*foundRecord) bool) error {
	if !keyspace.Below(start, end) {
		return nil
	}
	at, _ := slices.BinarySearchFunc(buffered, start, func(f foundRecord, key []byte) int { return bytes.Compare(f.key, key) })
	visitBuffered := func(before []byte) bool {
		for ; at < len(buffered) && keyspace.Below(buffered[at].key, before); at++ {
			if !visit(&buffered[at]) {
				return false
			}
		}
		return true
	}
	it, err := m.Iterate(keys.DataBounds(start, end))
	if err != nil {
		return err
	}
	defer it.Close()
	var stored foundRecord
	for ok := it.First(); ok; ok = it.Next() {
		stored.key = keys.UserKey(it.Key())
		if _, decided := m.overlay.get(stored.key); decided {
			continue
		}
		if stored.record, err = keys.ParseRecord(it.Value()); err != nil {
			return err
		}
		if !visitBuffered(stored.key) || !visit(&stored) {
			return nil
		}
		if err := m.pauses.count(stored.record.Value); err != nil {
			return err
		}
	}
	visitBuffered(end)
	return it.Err()
}

// lockInRanges returns a lock on a key that blocks one of the command's comparisons of ranges, or nil.
//
// A lock on an absent key counts too. The lock's holder may have committed already, and be about to create the key in
// this shard (X6). A CompareCount passes shared locks, so that the readers of a range do not abort each other.
func (m *Machine) lockInRanges(c *command.Command) *lock {
	for i := range c.Writes {
		var l *lock
		switch r := &c.Writes[i]; r.Kind {
		case command.CompareRange:
			l = m.firstLock(r.Key, endOfRange(r))
		case command.CompareCount:
			l = m.exclusiveLockIn(string(r.Key), string(r.Value))
		default: // conflict has checked its key
		}
		if l != nil {
			return l
		}
	}
	return nil
}

func (m *Machine) exclusiveLockIn(start, end string) *lock {
	for _, p := range m.txns.table.parts {
		if l := p.excludingReaders(start, end, m.state.Time); l != nil && !p.finished {
			return l
		}
	}
	return nil
}

// rangeLockOn returns a lock for a key that the command writes, if that key lies in a locked range (X37).
//
// Expiry and eviction pass, or steady readers of a range would stop them. They create no key, and each key that the
// holder has seen has a lock of its own.
func (m *Machine) rangeLockOn(c *command.Command) *lock {
	ranged := m.txns.table.ranged
	if len(ranged) == 0 || (!c.Kind.IsWrite() && !slices.ContainsFunc(c.Writes, isWrite)) {
		return nil
	}
	for key, changes := range c.Accesses() {
		for i, key := 0, string(key); changes && i < len(ranged); i++ {
			if ranged[i].spans.Contains(key) {
				return &lock{key: key, part: ranged[i]}
			}
		}
	}
	return nil
}

func isWrite(c command.Command) bool { return c.Kind.IsWrite() }

// firstRangeLock returns a lock for the first key of [start, end) that lies in a locked range, or nil.
func (m *Machine) firstRangeLock(start, end []byte) (first *lock) {
	for _, p := range m.txns.table.ranged {
		if l := p.rangeLockIn(string(start), string(end)); l != nil && (first == nil || l.key < first.key) {
			first = l
		}
	}
	return first
}

// rangeLockIn returns a lock for the first key of [start, end) that lies in a range of the part, or nil.
func (p *Part) rangeLockIn(start, end string) *lock {
	if key, found := p.spans.First(start); found && keyspace.Below(key, end) {
		return &lock{key: key[:min(len(key), command.MaxKey)], part: p, isBound: true}
	}
	return nil
}

// endOfRange returns the exclusive end of a compared range. A CompareRange holds the inclusive one.
func endOfRange(c *command.Command) []byte {
	if c.Kind == command.CompareCount {
		return c.Value
	}
	return append(slices.Clip(c.Value), 0)
}
