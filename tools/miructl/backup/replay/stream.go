package replay

import (
	"github.com/miruvor/miruvor/shard/collection"
)

// streamChange builds the ops that apply an incremental backup's changes to a Redis stream. It adds the new entries
// first, then changes the consumer groups, and removes entries last. The order matters, because only an existing
// entry can be added to a group's pending list.
type streamChange struct {
	// removed holds the entries, consumer groups and counters that the incremental backup removes from the stream.
	// "inserted" holds those that it adds.
	removed, inserted *streamPart
	// oldest holds the stream's first entry from before the incremental backup is applied. The slice is empty if the
	// stream had no entries.
	oldest []entry
	// changed has the IDs of the stream entries that are being inserted or removed.
	changed map[streamID]bool
	ops     opList
}

func (c Change) streamOps(read Reader, removed []collection.Element) ([]collection.Op, error) {
	if len(removed)+len(c.Inserted) == 0 {
		return nil, nil
	}
	first, err := read(Span{1, 1})
	if err != nil {
		return nil, err
	}
	s := &streamChange{removed: parseStream(removed), inserted: parseStream(c.Inserted), oldest: parseStream(first).entries, changed: map[streamID]bool{}}
	if s.inserted.malformed || !s.inserted.hasCounters || !s.removed.hasCounters {
		return nil, ErrRewrite
	}
	for _, e := range s.removed.entries {
		s.changed[e.id] = true
	}
	for _, e := range s.inserted.entries {
		s.changed[e.id] = true
		s.ops.add(collection.Op{Code: collection.XAdd, Ints: []int64{0, 0, 0, int64(e.id.Ms), int64(e.id.Seq)}, Args: e.words})
	}
	for name := range s.removed.groups {
		s.inserted.group(name)
	}
	for name, inserted := range s.inserted.groups {
		g := groupChange{stream: s, name: []byte(name), removed: s.removed.group(name), inserted: inserted}
		if err := g.addOps(); err != nil {
			return nil, err
		}
	}
	s.removeEntries(int(c.removedSpans()[0].Count - 1))
	last, maxDeleted := s.inserted.last, s.inserted.maxDeleted
	s.ops.add(collection.Op{
		Code: collection.XSetID, Ints: []int64{int64(last.Ms), int64(last.Seq), s.inserted.added, int64(maxDeleted.Ms), int64(maxDeleted.Seq)},
	})
	return s.ops.all, nil
}

// removeEntries adds the ops that remove entries from the stream. "leading" is how many of the removed entries are at
// the start of the stream. These are removed with XTrim, because XDel would also raise the stream's
// max-deleted-entry-id.
func (s *streamChange) removeEntries(leading int) {
	leading = min(leading, len(s.removed.entries))
	if leading > 0 {
		s.ops.add(collection.Op{Code: collection.XTrim, Flags: collection.XMaxLen, Ints: []int64{0, 0, int64(leading)}})
	}
	for _, e := range s.removed.entries[leading:] {
		s.ops.extend(collection.XDel, e.id.Text())
	}
}

// groupChange builds the ops that apply an incremental backup's changes to one consumer group of a stream.
type groupChange struct {
	stream            *streamChange
	name              []byte
	removed, inserted *groupPart
}

func (g groupChange) addOps() error {
	switch had, has := g.removed.delivered != nil, g.inserted.delivered != nil; {
	case had && !has:
		g.add(collection.Op{Code: collection.XGroupDestroy})
		return nil
	case had:
		g.add(collection.Op{Code: collection.XGroupSetID, Ints: []int64{g.inserted.read}}, g.inserted.delivered)
	case has:
		g.add(collection.Op{Code: collection.XGroupCreate, Ints: []int64{g.inserted.read}}, g.inserted.delivered)
	}
	for id := range g.removed.pending {
		if !g.isPending(id) {
			g.add(collection.Op{Code: collection.XAck}, id.Text())
		}
	}
	// Add the new pending entries with XCLAIM. For each consumer, remember which of them was delivered first.
	// setTimes later claims this entry again, which sets the consumer's active time.
	earliest := map[string]streamID{}
	for id, d := range g.inserted.pending {
		if _, known := g.inserted.consumers[d.owner]; !known || !g.surelyExists(id) {
			return ErrRewrite
		}
		g.claim(d.timeMs, d, id)
		if other, found := earliest[d.owner]; !found || d.timeMs < g.inserted.pending[other].timeMs {
			earliest[d.owner] = id
		}
	}
	for name := range g.removed.consumers {
		if _, stays := g.inserted.consumers[name]; !stays {
			g.add(collection.Op{Code: collection.XDelConsumer}, []byte(name))
		}
	}
	return g.setTimes(earliest)
}

// setTimes adds the ops that restore each consumer's active-time and seen-time, as XINFO STREAM FULL shows them. No
// op sets these times directly, so it uses side effects of XCLAIM. Claiming an entry sets the active-time, and an
// XCLAIM without entries sets the seen-time.
func (g groupChange) setTimes(earliest map[string]streamID) error {
	spare, hasSpare := g.spareEntry()
	for name, c := range g.inserted.consumers {
		before, existed := g.removed.consumers[name]
		if !existed {
			before.activeMs = -1
		}
		switch own, hasClaimed := earliest[name]; {
		case !hasClaimed && c.activeMs == before.activeMs:
		case hasClaimed && g.inserted.pending[own].timeMs <= c.activeMs:
			g.claim(c.activeMs, g.inserted.pending[own], own)
		case hasSpare && c.activeMs > 0:
			g.claim(c.activeMs, delivery{owner: name}, spare)
			g.add(collection.Op{Code: collection.XAck}, spare.Text())
		default:
			return ErrRewrite
		}
		g.claim(c.seenMs, delivery{owner: name})
	}
	return nil
}

// spareEntry finds a stream entry that can be used to set a consumer's active time. The caller sets the time by
// sending XCLAIM and then XACK for the entry. XACK removes the entry from the group's pending list, so spareEntry
// never picks an entry that should remain pending.
func (g groupChange) spareEntry() (_ streamID, found bool) {
	for _, e := range g.stream.inserted.entries {
		if !g.isPending(e.id) {
			return e.id, true
		}
	}
	for id := range g.removed.pending {
		if !g.isPending(id) && g.surelyExists(id) {
			return id, true
		}
	}
	return streamID{}, false
}

// isPending reports whether the incremental backup adds this entry to the group's pending list, or updates it there.
func (g groupChange) isPending(id streamID) bool {
	_, found := g.inserted.pending[id]
	return found
}

// surelyExists reports whether the stream certainly has the given entry while the group is being updated. Call it
// only for an ID from the group's old or new pending list. Such an ID can outlive its entry, because deleting an
// entry does not remove it from the pending list.
func (g groupChange) surelyExists(id streamID) bool {
	s := g.stream
	if s.changed[id] {
		return true
	}
	// If the entry was not pending at the previous backup, it has been delivered since. So it had not been deleted at
	// the time of that backup. The stream of that time thus has the entry, unless the ID is above that stream's last
	// ID.
	if _, wasPending := g.removed.pending[id]; !wasPending {
		return !isBefore(s.removed.last, id)
	}
	return len(s.oldest) > 0 && !isBefore(id, s.oldest[0].id) && isBefore(s.removed.maxDeleted, id)
}

// claim adds an XCLAIM op that makes the given entries pending for the consumer d.owner, with the delivery time and
// count in d. The op behaves as if it ran at the given time.
func (g groupChange) claim(nowMs int64, d delivery, ids ...streamID) {
	op := collection.Op{
		Code: collection.XClaim, Flags: collection.XForce | collection.XJustID | collection.XDelivered,
		Time: uint64(nowMs), Ints: []int64{0, d.timeMs, d.count, 0, 0},
	}
	for _, id := range ids {
		op.Ints = append(op.Ints, int64(id.Ms), int64(id.Seq))
	}
	g.add(op, []byte(d.owner))
}

// add adds an op whose arguments are the group's name, followed by the given arguments.
func (g groupChange) add(op collection.Op, args ...[]byte) {
	op.Args = append([][]byte{g.name}, args...)
	g.stream.ops.add(op)
}
