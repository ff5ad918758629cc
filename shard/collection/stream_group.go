package collection

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

const (
	// Each consumer group counts the stream entries that it has read (entries-read in Redis). The counter holds
	// unknownRead if that number is not known.
	unknownRead = -1
	// neverActive is the value of consumer.active for a consumer that has never been given a pending entry.
	neverActive = -1
)

// group is a consumer group of a stream. After changing its fields, call group.save to store them.
type group struct {
	stream
	name      []byte
	delivered StreamID // the ID of the last delivered entry
	// read is Redis's entries-read counter: how many entries the stream had received up to the last delivered one,
	// including deleted entries. It is unknownRead if that number is not known.
	read int64
}

// consumer is a member of a consumer group. "seen" is when it was last used, and "active" is when it last got a
// pending entry. Both are in ms since 1970.
type consumer struct {
	name         []byte
	seen, active int64
}

// validGroupNames returns a function that checks whether an op's first n Args are valid names for a group or
// consumer. Ops that store such names use it.
func validGroupNames(n int) func(*Op) error {
	return func(op *Op) error { return checkGroupNames(op.Args[:n]...) }
}

func checkGroupNames(names ...[]byte) error {
	for _, name := range names {
		if len(name) > MaxGroupName {
			return tooLarge(redislimit.Member, "the name of a consumer group or consumer has more than %d bytes, the maximum: use a shorter one", MaxGroupName)
		}
	}
	return nil
}

// onGroup returns a handler that looks up the consumer group named by the op's first argument, and calls the given
// function on that group.
func onGroup(run func(*group, *Op) error) func(*call, *Op) error {
	return func(c *call, op *Op) error {
		switch g := (stream{c}).group(op.Arg(0)); {
		case !c.exists:
			return failed(NoStream)
		case g == nil:
			return failed(NoGroup)
		default:
			return run(g, op)
		}
	}
}

// group returns the consumer group with this name, or nil.
func (s stream) group(name []byte) *group {
	e, found := s.tree.Get(groupKey(name))
	if !found {
		return nil
	}
	return s.groupOf(e)
}

func groupKey(name []byte) []byte { return append([]byte{groupTag}, name...) }

func (s stream) groupOf(e tree.Entry) *group {
	var ms, seq, read int64
	cutNumbers(e.Value(), &ms, &seq, &read)
	return &group{s, e.Key()[1:], StreamID{uint64(ms), uint64(seq)}, read}
}

func (g *group) save() {
	g.tree.Put(groupKey(g.name), encodeNumbers(int64(g.delivered.Ms), int64(g.delivered.Seq), g.read))
}

// prefix returns the key prefix under which the stream's B+tree stores one kind of data of this consumer group. The
// tag selects the kind: for example, pendingTag selects the pending entries.
func (g *group) prefix(tag byte) []byte { return appendWord([]byte{tag}, g.name) }

// ownedPrefix returns the prefix of the keys of a consumer's pending entries.
func (g *group) ownedPrefix(consumer []byte) []byte { return appendWord(g.prefix(ownedTag), consumer) }

func (g *group) consumerKey(name []byte) []byte { return append(g.prefix(consumerTag), name...) }

// consumer returns the consumer with this name. If there is none, it returns a new one that is not yet saved.
func (g *group) consumer(name []byte) (m consumer, found bool) {
	e, found := g.tree.Get(g.consumerKey(name))
	if !found {
		return consumer{name, int64(g.now), neverActive}, false
	}
	return consumerOf(e), true
}

func consumerOf(e tree.Entry) (m consumer) {
	_, m.name = cutWord(e.Key()[1:])
	cutNumbers(e.Value(), &m.seen, &m.active)
	return m
}

func (g *group) saveConsumer(m consumer) {
	g.tree.Put(g.consumerKey(m.name), encodeNumbers(m.seen, m.active))
}

// see sets a consumer's last-seen time to the present, and creates the consumer if necessary. Pass true if the
// consumer has just got a pending entry, to update its last-active time too.
func (g *group) see(name []byte, active bool) {
	m, _ := g.consumer(name)
	m.seen = int64(g.now)
	if active {
		m.active = m.seen
	}
	g.saveConsumer(m)
}

// encodeNumbers encodes each number in 8 bytes. The width is fixed, so that updating a number does not grow the
// tree's leaf.
func encodeNumbers(numbers ...int64) []byte {
	b := make([]byte, 0, 8*len(numbers))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func cutNumbers(b []byte, numbers ...*int64) (rest []byte) {
	for _, n := range numbers {
		*n = int64(binary.BigEndian.Uint64(b))
		b = b[8:]
	}
	return b
}

func groupCreate(c *call, op *Op) error {
	g := &group{stream: stream{c}, name: op.Arg(0)}
	if !g.exists && !op.Has(XCreate) {
		return failed(NoStream)
	}
	if err := g.moveTo(op, ParseStreamID); err != nil {
		return err
	}
	if g.stream.group(g.name) != nil {
		return failed("BUSYGROUP Consumer Group name already exists")
	}
	g.save()
	g.reply.OK()
	return nil
}

func groupSetID(g *group, op *Op) error {
	if err := g.moveTo(op, ParseStreamBound); err != nil {
		return err
	}
	g.save()
	g.reply.OK()
	return nil
}

// moveTo sets the group's last delivered ID and its entries-read counter from the op's arguments.
func (g *group) moveTo(op *Op, parse func([]byte, uint64) (StreamID, bool)) error {
	g.read = op.Int(0)
	if string(op.Arg(1)) == "$" {
		g.delivered = g.lastID()
		return nil
	}
	var ok bool
	if g.delivered, ok = parse(op.Arg(1), 0); !ok {
		return failed(InvalidStreamID)
	}
	return nil
}

func groupDestroy(c *call, op *Op) error {
	if !c.exists {
		return failed(NoStream)
	}
	g := &group{stream: stream{c}, name: op.Arg(0)}
	found := g.tree.Delete(groupKey(g.name))
	if found {
		g.removeUnder(g.prefix(consumerTag))
		g.removeUnder(g.prefix(pendingTag))
		g.removeUnder(g.prefix(ownedTag))
	}
	g.reply.Bool(found)
	return nil
}

func (s stream) removeUnder(prefix []byte) {
	if r := s.under(prefix); r.len() > 0 {
		s.tree.Remove(r.from, r.to)
	}
}

func groupCreateConsumer(g *group, op *Op) error {
	m, found := g.consumer(op.Arg(1))
	if !found {
		g.saveConsumer(m)
	}
	g.reply.Bool(!found)
	return nil
}

func groupDeleteConsumer(g *group, op *Op) error {
	name := op.Arg(1)
	ids := g.idsOf(g.under(g.ownedPrefix(name)))
	for _, id := range ids {
		g.tree.Delete(g.pendingKey(id))
	}
	g.removeUnder(g.ownedPrefix(name))
	g.tree.Delete(g.consumerKey(name))
	g.reply.Int(int64(len(ids)))
	return nil
}

// idsOf returns the stream IDs in r, which is a range of positions in the stream's B+tree. Every key in that range
// must end with a stream ID.
func (s stream) idsOf(r ranks) (ids []StreamID) {
	for e := range s.ascend(r) {
		ids = append(ids, streamIDOf(e.Key()))
	}
	return ids
}

func groupExists(g *group, _ *Op) error {
	g.reply.OK()
	return nil
}

func groupRead(g *group, op *Op) error {
	name := op.Arg(1)
	if !op.Has(XNew) {
		g.redeliver(name, streamIDAt(op, 0), op.Int(2))
		g.see(name, false)
		return nil
	}
	entries := g.entriesAfter(g.delivered, op.Int(2), 2*(len(g.name)+len(name)))
	if len(entries) == 0 {
		// An XREADGROUP normally writes even if it finds nothing, to update the consumer's last-seen time. Skip that
		// write in the retry of a blocked XREADGROUP. Any write wakes blocked readers, so they would otherwise wake
		// each other for ever (C19).
		if !op.Has(XRetry) {
			g.see(name, false)
		}
		g.reply.Null()
		return nil
	}
	first := g.firstID()
	g.reply.Begin(KindArray)
	for _, e := range entries {
		g.replyEntry(e)
		g.advance(streamIDOf(e.Key()), first)
	}
	g.reply.End()
	if !op.Has(XNoAck) {
		for _, e := range entries {
			g.assign(pending{id: streamIDOf(e.Key()), owner: name, time: int64(g.now), count: 1})
		}
	}
	g.save()
	g.see(name, !op.Has(XNoAck))
	return nil
}

// redeliver sends a consumer its own pending entries again, starting after the given ID. It updates their delivery
// times and counts.
func (g *group) redeliver(name []byte, after StreamID, count int64) {
	var room readRoom
	g.reply.Begin(KindArray)
	defer g.reply.End()
	for _, id := range g.idsOf(g.after(g.ownedPrefix(name), after).first(count).first(maxReadEntries)) {
		e, found := g.tree.Get(entryKey(id))
		if !found {
			g.reply.Begin(KindArray)
			g.reply.Bulk(id.Text())
			g.reply.NullArray()
			g.reply.End()
			continue
		}
		if !room.take(e.Size()) {
			return
		}
		g.replyEntry(e)
		p, _ := g.pending(id)
		p.time = int64(g.now)
		p.count++
		g.savePending(p)
	}
}

// advance moves the consumer group's position to the next entry, which has the given ID. "first" is the ID of the
// stream's first entry.
func (g *group) advance(id, first StreamID) {
	if g.read != unknownRead && !g.delivered.less(first) && !g.hasGapsFrom(g.delivered, first) {
		g.read++
	} else if g.added() != 0 {
		g.read = g.addedUpTo(id, first)
	}
	g.delivered = id
}

// lag counts the entries that were added after the group's position. The second result is false if that number cannot
// be determined.
func (g *group) lag() (lag int64, known bool) {
	first, read := g.firstID(), g.read
	switch {
	case g.added() == 0, g.length() == 0:
		return 0, true
	case g.delivered.less(first) && g.maxDeleted().less(first):
		return int64(g.length()), true
	case read == unknownRead, g.hasGapsFrom(g.delivered, first):
		read = g.addedUpTo(g.delivered, first)
	}
	return g.added() - read, read != unknownRead
}

// hasGapsFrom reports whether XDEL may have left a gap in the stream at or after the given ID. "first" is the ID of
// the stream's first entry.
func (s stream) hasGapsFrom(id, first StreamID) bool {
	deleted := s.maxDeleted()
	return s.length() > 0 && !deleted.less(first) && !deleted.less(id)
}

// addedUpTo counts the entries that were added to the stream up to and including the given ID. Entries that were
// later deleted count too. As in Redis, the count is known only for an ID at either end of the stream. An unknown
// count is returned as unknownRead.
func (s stream) addedUpTo(id, first StreamID) int64 {
	removed := s.added() - int64(s.length())
	switch {
	case s.lastID().less(id):
		return unknownRead
	case s.length() == 0, id == s.lastID():
		return s.added()
	case !s.maxDeleted().less(first):
		return unknownRead
	case id.less(first):
		return removed
	case id == first:
		return removed + 1
	}
	return unknownRead
}
