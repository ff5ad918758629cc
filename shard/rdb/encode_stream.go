package rdb

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

// streamEncoder collects the parts of a stream, and rearranges them for a DUMP payload. In its input, the groups,
// consumers and pending entries are listed separately. In the payload, each group contains its own consumers and
// pending entries.
type streamEncoder struct {
	streamExtent
	added      int64
	maxDeleted collection.StreamID
	nodes      nodeWriter
	groups     map[string]*group
}

type group struct {
	delivered collection.StreamID
	read      int64
	pending   records
	consumers map[string]*consumer
}

type consumer struct {
	seenMs, activeMs int64
	pending          records
}

// records builds a list for a DUMP payload. Such a list is written as the number of items, followed by the encoded
// items.
type records struct {
	count   uint64
	encoded []byte
}

func (r *records) appendTo(b []byte) []byte { return append(appendLength(b, r.count), r.encoded...) }

func encodeStream(v Value, charge Charge) ([]byte, error) {
	s := streamEncoder{groups: map[string]*group{}}
	for e := range v.elements() {
		if err := s.add(e, charge); err != nil {
			return nil, err
		}
	}
	s.nodes.closeNode()
	f, version := s.oldestFormat()
	// An older Redis server would silently misread listpack items of certain sizes (see hasTwoTrailers), because it
	// does not validate listpacks by default. If the stream has such an item, raise the version, so that older
	// servers refuse the payload.
	if s.nodes.newTrailer {
		version = redis88
	}
	b := s.nodes.closed.appendTo(begin(f, v))
	b = appendLength(b, uint64(s.length))
	b = appendID(b, s.last)
	if f >= streamCounters {
		b = appendID(b, s.first)
		b = appendID(b, s.maxDeleted)
		b = appendLength(b, uint64(s.added))
	}
	b = appendLength(b, uint64(len(s.groups)))
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		b = appendString(b, []byte(name))
		b = s.groups[name].appendTo(b, f)
	}
	return appendFooter(b, version), nil
}

// add records one part of a stream, such as an entry or a consumer group. The part e comes from the op
// collection.Dump. e[0] says what kind of part it is, and the rest of e is its data.
func (s *streamEncoder) add(e collection.Element, charge Charge) error {
	switch string(e[0]) {
	case collection.StreamCounters:
		s.last, s.added, s.maxDeleted = idOf(e[1]), numberOf(e[2]), idOf(e[3])
	case collection.StreamEntry:
		id := idOf(e[1])
		s.count(id)
		s.nodes.add(id, e[2:])
	case collection.StreamGroup:
		s.groups[string(e[1])] = &group{delivered: idOf(e[2]), read: numberOf(e[3]), consumers: map[string]*consumer{}}
		return charge(recordBytes)
	case collection.StreamConsumer:
		s.groups[string(e[1])].consumers[string(e[2])] = &consumer{seenMs: numberOf(e[3]), activeMs: numberOf(e[4])}
		return charge(recordBytes)
	case collection.StreamPending:
		s.groups[string(e[1])].addPending(idOf(e[2]), e[3], delivery{numberOf(e[4]), numberOf(e[5])})
	}
	return nil
}

// oldestFormat returns the oldest RDB format that can hold the stream without loss. Older formats lack some fields,
// which Redis computes when it loads the stream. So an older format suffices if Redis would compute the right values.
func (s *streamEncoder) oldestFormat() (f format, version uint16) {
	implied := s.added == s.length && s.maxDeleted.IsZero()
	for _, g := range s.groups {
		implied = implied && g.read == s.impliedRead(g.delivered)
		for _, c := range g.consumers {
			if c.activeMs != c.seenMs {
				return streamActivity, redis72
			}
		}
	}
	if implied {
		return plainStream, redis50
	}
	return streamCounters, redis70
}

func (g *group) addPending(id collection.StreamID, owner []byte, d delivery) {
	b := appendFixedID(g.pending.encoded, id)
	b = appendTime(b, d.timeMs)
	g.pending = records{g.pending.count + 1, appendLength(b, uint64(d.count))}
	c := g.consumers[string(owner)]
	c.pending = records{c.pending.count + 1, appendFixedID(c.pending.encoded, id)}
}

func (g *group) appendTo(b []byte, f format) []byte {
	b = appendID(b, g.delivered)
	if f >= streamCounters {
		b = appendLength(b, uint64(g.read))
	}
	b = g.pending.appendTo(b)
	b = appendLength(b, uint64(len(g.consumers)))
	for _, name := range slices.Sorted(maps.Keys(g.consumers)) {
		c := g.consumers[name]
		b = appendString(b, []byte(name))
		b = appendTime(b, c.seenMs)
		if f >= streamActivity {
			b = appendTime(b, c.activeMs)
		}
		b = c.pending.appendTo(b)
	}
	return b
}

// nodeWriter packs the entries of a stream into listpacks, which Redis calls nodes. Redis's RESTORE does not repack
// the nodes, so loose packing would waste memory in Redis. nodeWriter therefore packs about as tightly as Redis does.
type nodeWriter struct {
	closed records
	// newTrailer is true if older Redis versions would misread one of the finished listpacks. Each listpack item ends
	// with a trailer, which holds the item's size. For a few sizes, newer versions encode the trailer differently
	// (see hasTwoTrailers).
	newTrailer bool
	// base and baseWords are the ID and the field-value pairs of the first stream entry in the listpack that is being
	// written. Later entries with the same field names omit the names.
	base      collection.StreamID
	baseWords [][]byte
	entries   int64
	open      listpackWriter
}

func (w *nodeWriter) add(id collection.StreamID, words [][]byte) {
	if w.entries == nodeEntries || len(w.open.items) >= nodeBytes {
		w.closeNode()
	}
	if w.entries == 0 {
		w.base, w.baseWords = id, words
	}
	w.entries++
	start, shares := w.open.count, sameFields(words, w.baseWords)
	var flags int64
	if shares {
		flags = entrySameFields
	}
	w.open.number(flags)
	w.open.number(int64(id.Ms - w.base.Ms))
	w.open.number(int64(id.Seq - w.base.Seq))
	if !shares {
		w.open.number(int64(len(words) / 2))
	}
	for pair := range slices.Chunk(words, 2) {
		if !shares {
			w.open.string(pair[0])
		}
		w.open.string(pair[1])
	}
	w.open.number(int64(w.open.count - start))
}

func sameFields(a, b [][]byte) bool {
	same := len(a) == len(b)
	for i := 0; same && i < len(a); i += 2 {
		same = bytes.Equal(a[i], b[i])
	}
	return same
}

func (w *nodeWriter) closeNode() {
	if w.entries == 0 {
		return
	}
	var head listpackWriter
	head.number(w.entries)
	head.number(0) // the number of deleted entries
	head.number(int64(len(w.baseWords) / 2))
	for pair := range slices.Chunk(w.baseWords, 2) {
		head.string(pair[0])
	}
	head.number(0) // a zero ends the list of field names at the start of the listpack
	b := appendString(w.closed.encoded, appendFixedID(nil, w.base))
	*w = nodeWriter{
		closed:     records{w.closed.count + 1, appendListpack(b, &head, &w.open)},
		newTrailer: w.newTrailer || head.newTrailer || w.open.newTrailer,
	}
}

func appendID(b []byte, id collection.StreamID) []byte {
	return appendLength(appendLength(b, id.Ms), id.Seq)
}

func appendFixedID(b []byte, id collection.StreamID) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, id.Ms), id.Seq)
}

func idOf(word []byte) collection.StreamID {
	id, _ := collection.ParseStreamID(word, 0) // The op collection.Dump returns only valid IDs.
	return id
}

func numberOf(word []byte) int64 {
	n, _ := strconv.ParseInt(string(word), 10, 64) // The op collection.Dump returns only valid numbers.
	return n
}
