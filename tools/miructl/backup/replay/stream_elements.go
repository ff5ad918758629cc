package replay

import (
	"cmp"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

type streamID = collection.StreamID

func isBefore(a, b streamID) bool {
	return cmp.Or(cmp.Compare(a.Ms, b.Ms), cmp.Compare(a.Seq, b.Seq)) < 0
}

// streamPart holds some entries, consumer groups and counters of a Redis stream: either those that an incremental
// backup removes, or those that it inserts.
type streamPart struct {
	// hasCounters is true if the fields "last", "maxDeleted" and "added" are set. They hold the stream's counters.
	hasCounters      bool
	last, maxDeleted streamID
	added            int64
	// entries has the entries in ascending order of their IDs.
	entries []entry
	groups  map[string]*groupPart
	// malformed says that some element could not be parsed.
	malformed bool
}

type entry struct {
	id    streamID
	words [][]byte
}

// groupPart holds some of a consumer group's data. An incremental backup's change to a group is described by two
// groupParts. One has the old values that are removed, and the other has the new values that are inserted.
type groupPart struct {
	// The field "delivered" is the consumer group's last delivered ID. It is nil in three cases:
	//   - This groupPart has the old values, and the group is new.
	//   - This groupPart has the new values, and the group was destroyed.
	//   - Only the group's consumers or pending entries have changed.
	delivered []byte
	// read is the number of entries that the group has read.
	read      int64
	consumers map[string]consumer
	pending   map[streamID]delivery
}

type consumer struct{ seenMs, activeMs int64 }

// delivery describes a pending entry: its consumer, when it was last delivered, and how often.
type delivery struct {
	owner         string
	timeMs, count int64
}

func parseStream(elements []collection.Element) *streamPart {
	p := &streamPart{groups: map[string]*groupPart{}}
	for _, e := range elements {
		p.add(e)
	}
	return p
}

func (p *streamPart) add(e collection.Element) {
	is := func(tag string, words int) bool { return len(e) >= words && string(e[0]) == tag }
	switch {
	case is(collection.StreamCounters, 4):
		p.hasCounters = true
		p.last, p.added, p.maxDeleted = p.id(e[1]), p.number(e[2]), p.id(e[3])
	case is(collection.StreamEntry, 4):
		p.entries = append(p.entries, entry{p.id(e[1]), e[2:]})
	case is(collection.StreamGroup, 4):
		g := p.group(string(e[1]))
		g.delivered, g.read = e[2], p.number(e[3])
	case is(collection.StreamConsumer, 5):
		p.group(string(e[1])).consumers[string(e[2])] = consumer{p.number(e[3]), p.number(e[4])}
	case is(collection.StreamPending, 6):
		p.group(string(e[1])).pending[p.id(e[2])] = delivery{string(e[3]), p.number(e[4]), p.number(e[5])}
	default:
		p.malformed = true
	}
}

// group returns the data of the named consumer group. It adds an empty entry if there is none yet.
func (p *streamPart) group(name string) *groupPart {
	if p.groups[name] == nil {
		p.groups[name] = &groupPart{consumers: map[string]consumer{}, pending: map[streamID]delivery{}}
	}
	return p.groups[name]
}

func (p *streamPart) id(text []byte) streamID {
	id, ok := collection.ParseStreamID(text, 0)
	p.malformed = p.malformed || !ok
	return id
}

func (p *streamPart) number(text []byte) int64 {
	n, err := strconv.ParseInt(string(text), 10, 64)
	p.malformed = p.malformed || err != nil
	return n
}
