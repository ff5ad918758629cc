package collection

import (
	"bytes"
	"encoding/binary"
	"iter"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// The ops of streams. A stream ID takes two elements of Op.Ints. But if Redis parses an ID only after finding the
// key, that ID is passed as text in Op.Args.
const (
	XAdd            Code = 160 // Ints: threshold (two), limit, ID. Args: fields and values
	XTrim           Code = 161 // Ints: threshold (two), limit
	XDel            Code = 162 // Args: IDs
	XSetID          Code = 163 // Ints: last ID, entries added or -1, highest deleted ID or zero
	XLen            Code = 164
	XRange          Code = 165 // Ints: first ID, last ID, count or -1
	XRead           Code = 166 // Ints: the ID after which to read, count or 0. See streamRead
	XGroupCreate    Code = 170 // Ints: entries read or -1. Args: group, ID or "$"
	XGroupSetID     Code = 171 // Ints and Args as for XGroupCreate
	XGroupDestroy   Code = 172 // Args: group
	XCreateConsumer Code = 173 // Args: group, consumer
	XDelConsumer    Code = 174 // Args: group, consumer
	XHasGroup       Code = 175 // Args: group. It replies OK, or fails with NoStream or NoGroup
	XReadGroup      Code = 176 // Ints: as XRead. Args: group, consumer. It replies null if nothing is new
	XAck            Code = 177 // Args: group, IDs
	XPending        Code = 178 // Args: group
	XPendingRange   Code = 179 // Ints: first ID, last ID, count, least idle time. Args: group, consumer if any
	XClaim          Code = 180 // Ints: least idle time, time, delivery count or -1, the group's last ID, IDs. Args: group, consumer
	XAutoClaim      Code = 181 // Ints: least idle time, count, first ID. Args: group, consumer
	XInfoStream     Code = 185
	XInfoFull       Code = 186 // Ints: count or 0
	XInfoGroups     Code = 187
	XInfoConsumers  Code = 188 // Args: group
)

// The flags of the ops of streams.
const (
	XAutoID    uint32 = 1 << iota // XAdd: "*"
	XAutoSeq                      // XAdd: "ms-*"
	XNoCreate                     // XAdd: NOMKSTREAM
	XMaxLen                       // XAdd, XTrim: the threshold is a length
	XMinID                        // XAdd, XTrim: the threshold is an ID
	XRoughly                      // XAdd, XTrim: "~"
	XReverse                      // XRange: in descending order
	XNew                          // XRead: "$". XReadGroup: ">"
	XCreate                       // XGroupCreate: MKSTREAM
	XNoAck                        // XReadGroup: NOACK
	XRetry                        // XReadGroup: change nothing if there is no new entry
	XJustID                       // XClaim, XAutoClaim: JUSTID
	XForce                        // XClaim: FORCE
	XIdle                         // XClaim: the time is an idle time
	XDelivered                    // XClaim: the time is a delivery time
)

// Redis includes the key in these errors, but an op does not know its key. So the router replaces these texts with
// the full messages.
const (
	NoStream = "NOGROUP no such key"
	NoGroup  = "NOGROUP no such consumer group"
)

// MaxGroupName bounds the name of a consumer group or a consumer. Each pending entry stores both twice.
const MaxGroupName = 1 << 10

// These tags are the first byte of each key in a stream's tree. Stream entries sort first, so an entry's rank in the
// tree is its position in the stream. Within a key, a name is prefixed with its length unless it is the last
// component.
const (
	entryTag    = 'e' // ID -> fields and values
	groupTag    = 'g' // group -> last delivered ID, entries read
	consumerTag = 'm' // group, consumer -> when it was seen, and when it last got an entry
	pendingTag  = 'p' // group, ID -> delivery time, delivery count, consumer
	ownedTag    = 'q' // group, consumer, ID -> nothing; an index of the pending entries
)

// These are the indexes of a stream's counters. A stream ID takes two counters.
const (
	streamLength     = 0
	streamAdded      = 1 // entries ever added
	streamLastID     = 2
	streamMaxDeleted = 4 // the highest ID that XDel has removed
)

var streamLayout = layout{
	ops: []spec{
		{code: XAdd, name: "xadd", event: "xadd", does: writes | grows, ints: 5, args: 2, valid: validEntryOp, run: streamAdd},
		{code: XTrim, name: "xtrim", event: "xtrim", does: writes, ints: 3, run: streamTrim},
		{code: XDel, name: "xdel", event: "xdel", does: writes, args: 1, run: streamDelete},
		{code: XSetID, name: "xsetid", event: "xsetid", does: writes, ints: 5, run: streamSetID},
		{code: XLen, name: "xlen", does: reads, run: streamLen},
		{code: XRange, name: "xrange", does: reads, ints: 5, run: streamRange},
		{code: XRead, name: "xread", does: reads, ints: 3, run: streamRead},
		{code: XGroupCreate, name: "xgroup|create", event: "xgroup-create", does: writes | grows, ints: 1, args: 2, valid: validGroupNames(1), run: groupCreate},
		{code: XGroupSetID, name: "xgroup|setid", event: "xgroup-setid", does: writes, ints: 1, args: 2, run: onGroup(groupSetID)},
		{code: XGroupDestroy, name: "xgroup|destroy", event: "xgroup-destroy", does: writes, args: 1, run: groupDestroy},
		{
			code: XCreateConsumer, name: "xgroup|createconsumer", event: "xgroup-createconsumer", does: writes | grows, args: 2,
			valid: validGroupNames(2), run: onGroup(groupCreateConsumer),
		},
		{
			code: XDelConsumer, name: "xgroup|delconsumer", event: "xgroup-delconsumer", does: writes, args: 2,
			run: onGroup(groupDeleteConsumer), remedy: "first acknowledge or claim the consumer's pending entries in parts",
		},
		{code: XHasGroup, name: "xhasgroup", does: reads, args: 1, run: onGroup(groupExists)},
		// Deliveries do not count as growth, so that consumers can drain a stream when disk space is low.
		{code: XReadGroup, name: "xreadgroup", does: reads | writes | delivers, ints: 3, args: 2, valid: validGroupNames(2), run: onGroup(groupRead)},
		{code: XAck, name: "xack", does: writes, args: 2, run: groupAck},
		{code: XPending, name: "xpending", does: reads, args: 1, run: onGroup(groupSummarizePending)},
		{code: XPendingRange, name: "xpending|range", does: reads, ints: 6, args: 1, run: onGroup(groupListPending)},
		{code: XClaim, name: "xclaim", does: reads | writes | delivers, ints: 5, args: 2, valid: validClaimOp, run: onGroup(groupClaim)},
		{code: XAutoClaim, name: "xautoclaim", does: reads | writes | delivers, ints: 4, args: 2, valid: validGroupNames(2), run: onGroup(groupAutoClaim)},
		{code: XInfoStream, name: "xinfo|stream", does: reads, run: streamInfo},
		{code: XInfoFull, name: "xinfo|full", does: reads, ints: 1, run: streamInfoFull},
		{code: XInfoGroups, name: "xinfo|groups", does: reads, run: streamInfoGroups},
		{code: XInfoConsumers, name: "xinfo|consumers", does: reads, args: 1, run: onGroup(groupInfoConsumers)},
	},
	size:       func(c *call) uint64 { return c.counters[streamLength] },
	keepsEmpty: true,
	dump:       streamDump,
	load:       streamLoad,
	splices:    streamSplices,
	check:      streamCheck,
}

// stream is the state of one op on a stream.
type stream struct{ *call }

func (s stream) length() uint64 { return s.counters[streamLength] }

func (s stream) added() int64 { return int64(s.counters[streamAdded]) }

func (s stream) lastID() StreamID { return s.counterID(streamLastID) }

func (s stream) maxDeleted() StreamID { return s.counterID(streamMaxDeleted) }

func (s stream) counterID(at int) StreamID { return StreamID{s.counters[at], s.counters[at+1]} }

func (s stream) setCounterID(at int, id StreamID) { s.counters[at], s.counters[at+1] = id.Ms, id.Seq }

// firstID returns the ID of the stream's first entry, or zero if the stream has no entries.
func (s stream) firstID() StreamID {
	if s.length() == 0 {
		return StreamID{}
	}
	return streamIDOf(s.tree.At(0).Key)
}

// topID returns the ID of the last entry that the stream still has, or zero. The result of s.lastID may be higher.
func (s stream) topID() StreamID {
	if s.length() == 0 {
		return StreamID{}
	}
	return streamIDOf(s.tree.At(s.length() - 1).Key)
}

func entryKey(id StreamID) []byte { return id.keyUnder([]byte{entryTag}) }

func (s stream) ascend(r ranks) iter.Seq[tree.Entry] { return s.tree.Ascend(r.from, r.to) }

// between returns the ranks of the keys that consist of the given prefix and an ID in the range [first, last].
func (s stream) between(prefix []byte, first, last StreamID) ranks {
	from, _ := s.tree.Rank(first.keyUnder(prefix))
	to, found := s.tree.Rank(last.keyUnder(prefix))
	if found {
		to++
	}
	return ranks{from, max(from, to)}
}

// after returns the ranks of the keys that consist of the given prefix and an ID above the given ID.
func (s stream) after(prefix []byte, id StreamID) ranks {
	first, ok := id.Next()
	if !ok {
		return ranks{}
	}
	return s.between(prefix, first, MaxStreamID())
}

// under returns the ranks of the keys that begin with the given prefix. The prefix must start with a tag byte, such
// as entryTag.
func (s stream) under(prefix []byte) ranks {
	end := bytes.Clone(prefix)
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	from, _ := s.tree.Rank(prefix)
	to, _ := s.tree.Rank(end)
	return ranks{from, to}
}

// maxEntryFields is low enough that any entry fits into a reply, where each field and value takes one byte more than
// when stored.
const maxEntryFields = 1 << 19

// validEntry checks the fields and values of an entry, which are stored as one value.
func validEntry(words [][]byte) error {
	if len(words) == 0 || len(words)%2 != 0 {
		return invalid("an entry of a stream needs one or more fields, each with a value")
	}
	if len(words) > 2*maxEntryFields {
		return tooLarge("a stream entry has more than %d fields, the maximum: add several entries", maxEntryFields)
	}
	if entryBytes(words) > MaxValue {
		return tooLarge("the fields and values of a stream entry have more than %d bytes, the maximum: add several entries", MaxValue)
	}
	return nil
}

func entryBytes(words [][]byte) (size int) {
	var length [binary.MaxVarintLen64]byte
	for _, word := range words {
		size += binary.PutUvarint(length[:], uint64(len(word))) + len(word)
	}
	return size
}

func encodeEntry(words [][]byte) []byte {
	value := make([]byte, 0, entryBytes(words))
	for _, word := range words {
		value = appendWord(value, word)
	}
	return value
}

// entryWords yields the fields and values of an encoded entry.
func entryWords(value []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(value) > 0 {
			var word []byte
			word, value = cutWord(value)
			if !yield(word) {
				return
			}
		}
	}
}

// cutWord decodes the length-prefixed byte string at the start of b, as appendWord has written it.
func cutWord(b []byte) (word, rest []byte) {
	d := decoder{rest: b}
	word = d.word()
	return word, d.rest
}

// replyEntry writes the ID of an entry, and its fields and values.
func (s stream) replyEntry(e tree.Entry) {
	s.reply.Begin(KindArray)
	s.reply.Bulk(streamIDOf(e.Key).Text())
	s.reply.Begin(KindArray)
	for word := range entryWords(e.Value()) {
		s.reply.Bulk(word)
	}
	s.reply.End()
	s.reply.End()
}

func (s stream) replyEntries(entries iter.Seq[tree.Entry]) {
	s.reply.Begin(KindArray)
	for e := range entries {
		s.replyEntry(e)
	}
	s.reply.End()
}
