package collection

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Each element in a dump of a stream is a list of strings. The first string is one of these tags, and determines what
// follows. The dump lists the kinds of elements in the order below. IDs have the form "ms-seq", and times are ms
// since 1970.
const (
	// StreamCounters tags the first element of a stream's dump. The element holds the last ID, the number of entries
	// ever added, and the highest deleted ID.
	StreamCounters = "stream"
	// StreamEntry tags a stream entry in a dump. After the tag come the entry's ID, and then its fields and values.
	// Entries are dumped in ID order.
	StreamEntry = "entry"
	// StreamGroup tags a consumer group in a dump. After the tag come the group's name, its last delivered ID, and
	// the number of entries read (-1 if unknown).
	StreamGroup = "group"
	// StreamConsumer tags a consumer in a dump. After the tag come the group's name, the consumer's name, and two
	// times. They say when the consumer was last seen, and when it last got a pending entry (-1 if never).
	StreamConsumer = "consumer"
	// StreamPending tags an unacknowledged entry in a dump. After the tag come the group's name, the entry's ID, the
	// consumer's name, the delivery time and the delivery count.
	StreamPending = "pending"
)

func streamDump(c *call, from uint64, add func(Element) bool) {
	s := stream{c}
	if from == 0 && !add(Element{[]byte(StreamCounters), s.lastID().Text(), decimalText(s.added()), s.maxDeleted().Text()}) {
		return
	}
	for e := range s.tree.Ascend(max(1, from)-1, s.tree.Len()) {
		if e.Key()[0] == ownedTag || !add(s.elementOf(e)) {
			return
		}
	}
}

func (s stream) elementOf(e tree.Entry) Element {
	switch e.Key()[0] {
	case entryTag:
		return slices.AppendSeq(Element{[]byte(StreamEntry), streamIDOf(e.Key()).Text()}, entryWords(e.Value()))
	case groupTag:
		g := s.groupOf(e)
		return Element{[]byte(StreamGroup), g.name, g.delivered.Text(), decimalText(g.read)}
	case consumerTag:
		m := consumerOf(e)
		return Element{[]byte(StreamConsumer), groupNameOf(e.Key()), m.name, decimalText(m.seen), decimalText(m.active)}
	}
	p := pendingOf(e)
	return Element{[]byte(StreamPending), groupNameOf(e.Key()), p.id.Text(), p.owner, decimalText(p.time), decimalText(p.count)}
}

// groupNameOf extracts the consumer group's name from the B+tree key of a consumer or of a pending entry.
func groupNameOf(key []byte) []byte {
	name, _ := cutWord(key[1:])
	return name
}

func decimalText(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func streamLoad(c *call, e Element) error {
	s, r := stream{c}, &elementReader{words: e}
	switch tag := string(r.word()); tag {
	case StreamCounters:
		return s.loadCounters(r)
	case StreamEntry:
		return s.loadEntry(r)
	case StreamGroup:
		return s.loadGroup(r)
	case StreamConsumer:
		return s.loadConsumer(r)
	case StreamPending:
		return s.loadPending(r)
	default:
		return invalid("an element of a stream begins with %.32q: give stream, entry, group, consumer or pending", tag)
	}
}

func (s stream) loadCounters(r *elementReader) error {
	last, added, maxDeleted := r.id(), r.number(), r.id()
	if !r.complete() || s.tree.Len() > 0 {
		return invalid("the element `stream` must come first, with the last ID, the number of entries added and the highest deleted ID")
	}
	s.setCounterID(streamLastID, last)
	s.counters[streamAdded] = uint64(added)
	s.setCounterID(streamMaxDeleted, maxDeleted)
	return nil
}

func (s stream) loadEntry(r *elementReader) error {
	id := r.id()
	if r.malformed || !s.topID().less(id) || s.lastID().less(id) {
		return invalid("the IDs of a stream's entries must ascend, up to the last ID in its element `stream`")
	}
	if err := validEntry(r.words); err != nil {
		return err
	}
	s.tree.Put(entryKey(id), encodeEntry(r.words))
	s.counters[streamLength]++
	return nil
}

func (s stream) loadGroup(r *elementReader) error {
	g := &group{s, r.word(), r.id(), r.number()}
	if !r.complete() || s.group(g.name) != nil {
		return invalid("an element `group` needs a new name, the last delivered ID and the number of entries read")
	}
	if err := checkGroupNames(g.name); err != nil {
		return err
	}
	g.save()
	return nil
}

func (s stream) loadConsumer(r *elementReader) error {
	g, m := s.group(r.word()), consumer{r.word(), r.number(), r.number()}
	if !r.complete() || g == nil {
		return invalid("an element `consumer` needs a group that was loaded before, a name, the seen time and the active time")
	}
	if err := checkGroupNames(m.name); err != nil {
		return err
	}
	g.saveConsumer(m)
	return nil
}

func (s stream) loadPending(r *elementReader) error {
	g, p := s.group(r.word()), pending{r.id(), r.word(), r.number(), r.number()}
	if !r.complete() || g == nil || !g.hasConsumer(p.owner) {
		return invalid("an element `pending` needs a group, an ID, a consumer, the delivery time and the delivery count; " +
			"the group and the consumer must be loaded before")
	}
	g.assign(p)
	return nil
}

func (g *group) hasConsumer(name []byte) bool {
	_, found := g.consumer(name)
	return found
}

// elementReader reads, one by one, the byte strings that make up an Element of a dumped stream.
type elementReader struct {
	words     [][]byte
	malformed bool
}

func (r *elementReader) word() []byte {
	if len(r.words) == 0 {
		r.malformed = true
		return nil
	}
	word := r.words[0]
	r.words = r.words[1:]
	return word
}

func (r *elementReader) id() StreamID {
	id, ok := ParseStreamID(r.word(), 0)
	r.malformed = r.malformed || !ok
	return id
}

func (r *elementReader) number() int64 {
	n, err := strconv.ParseInt(string(r.word()), 10, 64)
	r.malformed = r.malformed || err != nil
	return n
}

func (r *elementReader) complete() bool { return !r.malformed && len(r.words) == 0 }

// streamCheck checks a stream's invariants. The stored length and last ID must agree with the entries, and each
// pending entry must belong to exactly one consumer.
func streamCheck(c *call) error {
	s := stream{c}
	if entries := s.under([]byte{entryTag}); entries != (ranks{0, s.length()}) || s.lastID().less(s.topID()) {
		return fmt.Errorf("a stream of length %d with the last ID %s has the entries %v", s.length(), s.lastID().Text(), entries)
	}
	if all, owned := s.under([]byte{pendingTag}).len(), s.under([]byte{ownedTag}).len(); all != owned {
		return fmt.Errorf("a stream has %d pending entries, and its consumers have %d", all, owned)
	}
	for e := range s.ascend(s.under([]byte{consumerTag})) {
		if s.group(groupNameOf(e.Key())) == nil {
			return fmt.Errorf("the consumer %q has no group", e.Key())
		}
	}
	for e := range s.ascend(s.under([]byte{pendingTag})) {
		g, p := &group{stream: s, name: groupNameOf(e.Key())}, pendingOf(e)
		_, found := s.tree.Get(p.id.keyUnder(g.ownedPrefix(p.owner)))
		if !found || !g.hasConsumer(p.owner) {
			return fmt.Errorf("the pending entry %s of the group %q has no owner", p.id.Text(), g.name)
		}
	}
	return nil
}
