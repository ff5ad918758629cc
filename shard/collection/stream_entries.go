package collection

import (
	"math"

	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

const (
	// Approximate trimming ("~") imitates Redis, which removes only whole blocks of entries. A block is full at either
	// of these limits.
	blockEntries = 100
	blockBytes   = 4 << 10

	// One XRead or XReadGroup returns at most this many entries and bytes, but at least one entry. Truncating is
	// harmless, because the client reads again anyway. If a large reply were refused instead, the client would never
	// get past a backlog.
	//
	// The byte limit is below half of MaxReply, because entries can take twice their stored size in a reply, plus
	// their IDs.
	maxReadEntries = 10_000
	maxReadBytes   = 7 << 19
)

const errNoSuchKey = "ERR no such key"

func validEntryOp(op *Op) error { return validEntry(op.Args) }

func streamAdd(c *call, op *Op) error {
	s := stream{c}
	if !s.exists && op.Has(XNoCreate) {
		s.reply.Null()
		return nil
	}
	id, err := s.newID(op)
	if err != nil {
		return err
	}
	s.tree.Put(entryKey(id), encodeEntry(op.Args))
	s.counters[streamLength]++
	s.counters[streamAdded]++
	s.setCounterID(streamLastID, id)
	s.trim(op)
	s.reply.Bulk(id.Text())
	return nil
}

// newID returns the ID of the entry that op adds.
func (s stream) newID(op *Op) (StreamID, error) {
	id, last := streamIDAt(op, 3), s.lastID()
	next, ok := last.Next()
	switch {
	case !ok:
		return id, failed("ERR The stream has exhausted the last possible ID, unable to add more items")
	case op.Has(XAutoID) && s.now > last.Ms:
		id = StreamID{Ms: s.now}
	case op.Has(XAutoID), op.Has(XAutoSeq) && id.Ms == last.Ms && last.Seq < math.MaxUint64:
		id = next
	}
	if !last.less(id) {
		return id, failed("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	}
	return id, nil
}

func streamTrim(c *call, op *Op) error {
	c.reply.Count(stream{c}.trim(op))
	return nil
}

// trim removes the oldest entries, as the op's MAXLEN or MINID option demands. It returns how many it has removed.
func (s stream) trim(op *Op) (removed uint64) {
	switch {
	case op.Has(XMaxLen):
		removed = s.length() - min(s.length(), uint64(op.Int(0)))
	case op.Has(XMinID):
		removed, _ = s.tree.Rank(entryKey(streamIDAt(op, 0)))
	}
	if limit := uint64(op.Int(2)); limit > 0 {
		removed = min(removed, limit)
	}
	if op.Has(XRoughly) && removed > 0 && removed < s.length() {
		removed -= removed % s.trimStep()
	}
	if removed > 0 {
		s.tree.Remove(0, removed)
		s.counters[streamLength] -= removed
	}
	return removed
}

// trimStep returns how many entries make a block (C43). It judges by the newest entry, whose leaf XAdd has at hand.
// Measuring the oldest entries would cost further reads, also in the many ops that remove nothing.
func (s stream) trimStep() uint64 {
	if s.level < past.ElementSizes {
		return blockEntries
	}
	size := s.tree.At(s.length() - 1).Size()
	return uint64(min(max(blockBytes/max(size, 1), 1), blockEntries))
}

func streamDelete(c *call, op *Op) error {
	s := stream{c}
	if !s.exists {
		s.reply.Int(0)
		return nil
	}
	ids, err := parseStreamIDs(op.Args)
	if err != nil {
		return err
	}
	before := s.length()
	for _, id := range ids {
		if !s.tree.Delete(entryKey(id)) {
			continue
		}
		s.counters[streamLength]--
		if s.maxDeleted().less(id) {
			s.setCounterID(streamMaxDeleted, id)
		}
	}
	s.reply.Count(before - s.length())
	return nil
}

func streamSetID(c *call, op *Op) error {
	s := stream{c}
	id, added, maxDeleted := streamIDAt(op, 0), op.Int(2), streamIDAt(op, 3)
	switch {
	case !s.exists:
		return failed(errNoSuchKey)
	case id.less(s.maxDeleted()):
		return failed("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	case id.less(s.topID()):
		return failed("ERR The ID specified in XSETID is smaller than the target stream top item")
	case added >= 0 && uint64(added) < s.length():
		return failed("ERR The entries_added specified in XSETID is smaller than the target stream length")
	}
	s.setCounterID(streamLastID, id)
	if added >= 0 {
		s.counters[streamAdded] = uint64(added)
	}
	if !maxDeleted.IsZero() {
		s.setCounterID(streamMaxDeleted, maxDeleted)
	}
	s.reply.OK()
	return nil
}

func streamLen(c *call, _ *Op) error {
	c.reply.Count(stream{c}.length())
	return nil
}

func streamRange(c *call, op *Op) error {
	s, count := stream{c}, op.Int(4)
	r := s.between([]byte{entryTag}, streamIDAt(op, 0), streamIDAt(op, 2))
	switch {
	case count == 0 && s.exists:
		s.reply.NullArray()
	case op.Has(XReverse):
		r = r.last(count)
		s.replyEntries(s.tree.Descend(r.from, r.to))
	default:
		s.replyEntries(s.ascend(r.first(count)))
	}
	return nil
}

// streamRead serves XREAD, and replies with the entries after an ID. If there are none, it replies with that ID
// instead. A client may give the ID as "$", the current end of the stream. For a blocking XREAD, the router needs the
// actual ID to wait for later entries.
func streamRead(c *call, op *Op) error {
	s, after := stream{c}, streamIDAt(op, 0)
	if op.Has(XNew) {
		after = s.lastID()
	}
	entries := s.entriesAfter(after, op.Int(2), 0)
	if len(entries) == 0 {
		s.reply.Bulk(after.Text())
		return nil
	}
	s.reply.Begin(KindArray)
	for _, e := range entries {
		s.replyEntry(e)
	}
	s.reply.End()
	return nil
}

// entriesAfter returns up to "count" entries that follow an ID. It stops early at the size limit of one read. For
// that limit, extraBytes is added to each entry's size. XREADGROUP uses extraBytes to account for the records that it
// writes for each delivered entry.
func (s stream) entriesAfter(id StreamID, count int64, extraBytes int) (entries []tree.Entry) {
	if !id.less(s.lastID()) {
		return nil
	}
	var room readRoom
	for e := range s.ascend(s.after([]byte{entryTag}, id).first(count)) {
		if !room.take(e.Size() + extraBytes) {
			break
		}
		entries = append(entries, e)
	}
	return entries
}

// readRoom counts the entries and bytes that a read of a stream returns, to enforce maxReadEntries and maxReadBytes.
type readRoom struct{ entries, bytes int }

// take counts a stream entry of the given size against the limits of one reply, and reports whether it fits. The
// first entry always fits.
func (r *readRoom) take(bytes int) bool {
	r.entries++
	r.bytes += bytes
	return r.entries == 1 || (r.entries <= maxReadEntries && r.bytes <= maxReadBytes)
}
