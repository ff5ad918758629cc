package collection

import (
	"bytes"
	"encoding/binary"
	"iter"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// The ops of streams. A stream ID is normally passed as two elements of Op.Ints. For some commands, Redis checks the
// key before it parses an ID. Those IDs are passed as text in Op.Args, so that errors come in the same order as in
// Redis.
const (
	// XAdd appends an entry, whose fields and values are in Args. Ints[0:3] are the trimming options, laid out as for
	// XTrim. Ints[3:5] are the new entry's ID.
	XAdd Code = 160
	// XTrim removes the oldest entries. With the flag XMaxLen, Ints[0] is the length to keep. With XMinID, Ints[0:2]
	// are the lowest ID to keep. Ints[2] limits how many entries are removed, unless it is 0.
	XTrim Code = 161
	XDel  Code = 162 // Args: the IDs of the entries to delete, as text
	// XSetID overwrites the stream's counters:
	//   - Ints[0:2]: the last ID
	//   - Ints[2]: the number of entries ever added, or -1 to leave it unchanged
	//   - Ints[3:5]: the highest deleted ID, or zero to leave it unchanged
	XSetID       Code = 163
	XLen         Code = 164
	XRange       Code = 165 // Ints: first ID, last ID, count (-1 for no limit)
	XRead        Code = 166 // Ints: the ID after which to read, count (0 if not given)
	XGroupCreate Code = 170 // Ints: ENTRIESREAD (-1 if not given). Args: group, ID or "$"
	// XGroupSetID sets a consumer group's last delivered ID. Args holds the group's name, and then the ID or "$".
	// Ints[0] is the option ENTRIESREAD, or -1 if it was not given.
	XGroupSetID     Code = 171
	XGroupDestroy   Code = 172 // Args: group
	XCreateConsumer Code = 173 // Args: group, consumer
	XDelConsumer    Code = 174 // Args: group, consumer
	XHasGroup       Code = 175 // Args: group. It replies OK, or fails with NoStream or NoGroup
	// XReadGroup delivers entries to a consumer. Args holds the names of the group and the consumer. Ints[0:2] are
	// the ID after which to read, and Ints[2] is COUNT, or 0 if not given. A read of new entries replies null if
	// there are none.
	XReadGroup    Code = 176
	XAck          Code = 177 // Args: group, IDs
	XPending      Code = 178 // Args: group
	XPendingRange Code = 179 // Ints: first ID, last ID, count, least idle time. Args: group, consumer if any
	// XClaim transfers pending entries to a consumer. Args holds the names of the group and the consumer. Ints holds
	// the other arguments of XCLAIM:
	//   - Ints[0]: the minimum idle time
	//   - Ints[1]: the value of the option IDLE or TIME
	//   - Ints[2]: RETRYCOUNT, or -1 if not given
	//   - Ints[3:5]: LASTID
	//   - Ints[5:]: the IDs of the entries
	XClaim         Code = 180
	XAutoClaim     Code = 181 // Ints: least idle time, count, first ID. Args: group, consumer
	XInfoStream    Code = 185
	XInfoFull      Code = 186 // Ints: how many entries to list (0 for all)
	XInfoGroups    Code = 187
	XInfoConsumers Code = 188 // Args: group
)

// The flags of the ops of streams.
const (
	XAutoID    uint32 = 1 << iota // XAdd: generate the entry's ID ("*")
	XAutoSeq                      // XAdd: generate only the ID's sequence number ("ms-*")
	XNoCreate                     // XAdd: do not create the stream if it is missing (NOMKSTREAM)
	XMaxLen                       // XAdd, XTrim: trim the stream to a length (MAXLEN)
	XMinID                        // XAdd, XTrim: remove the entries below an ID (MINID)
	XRoughly                      // XAdd, XTrim: trim approximately ("~")
	XReverse                      // XRange: in descending order
	XNew                          // only new entries: the ID "$" for XRead, or ">" for XReadGroup
	XCreate                       // XGroupCreate: create the stream if it is missing (MKSTREAM)
	XNoAck                        // XReadGroup: the delivered entries need no acknowledgement (NOACK)
	XRetry                        // XReadGroup: a blocked read is retrying; write nothing if no entry is new
	XJustID                       // XClaim, XAutoClaim: return only the entries' IDs (JUSTID)
	XForce                        // XClaim: claim an entry even if it is not pending (FORCE)
	XIdle                         // XClaim: Ints[1] is the value of the option IDLE
	XDelivered                    // XClaim: Ints[1] is the value of the option TIME
)

// These are placeholder texts for the errors about a missing stream or consumer group. Redis's messages include the
// key, which an op does not know. So the router replaces these texts with the full messages.
const (
	NoStream = "NOGROUP no such key"
	NoGroup  = "NOGROUP no such consumer group"
)

// MaxGroupName bounds the length of the name of a consumer group or a consumer. The limit is low because every
// pending entry stores the names of its group and its consumer twice.
const MaxGroupName = 1 << 10

// A stream keeps its entries, groups and consumers in one B+tree. The first byte of each key is one of these tags.
// entryTag is the lowest, so the stream's n-th entry is at position n in the tree. A name within a key has a length
// prefix, unless it is the key's last part.
const (
	// entryTag begins the B+tree key of a stream entry. The rest of the key is the entry's ID. The entry's fields and
	// values are stored under this key.
	entryTag = 'e'
	// groupTag begins the B+tree key of a consumer group. The rest of the key is the group's name. The value holds
	// the last delivered ID and the number of entries read.
	groupTag = 'g'
	// consumerTag begins the B+tree key of a consumer. The rest of the key names the group and the consumer. The
	// value says when the consumer was last seen, and when it last got an entry.
	consumerTag = 'm'
	// pendingTag begins the B+tree key of a delivered but unacknowledged entry. The rest of the key is the group's
	// name and the entry's ID. The value holds the delivery time, the delivery count and the consumer.
	pendingTag = 'p'
	// ownedTag begins the keys of an index that finds a consumer's unacknowledged entries. The rest of each key is
	// the group's name, the consumer's name and the entry's ID. The value is empty.
	ownedTag = 'q'
)

// These are the indexes in header.counters at which a stream stores its metadata. A stream ID takes two slots.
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
		// Ops marked "grows" are refused when disk space is low. XReadGroup, XClaim and XAutoClaim lack that mark,
		// although they store a record of each delivery. Consumers must be able to process the stream's entries even
		// when the disk is nearly full.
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

// stream wraps the state of a running op, and adds the methods that work on a Redis stream.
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
	return streamIDOf(s.tree.At(0).Key())
}

// topID returns the ID of the stream's last entry, or zero if the stream is empty. Unlike s.lastID, it ignores
// entries that have been deleted.
func (s stream) topID() StreamID {
	if s.length() == 0 {
		return StreamID{}
	}
	return streamIDOf(s.tree.At(s.length() - 1).Key())
}

func entryKey(id StreamID) []byte { return id.keyUnder([]byte{entryTag}) }

func (s stream) ascend(r ranks) iter.Seq[tree.Entry] { return s.tree.Ascend(r.from, r.to) }

// between finds the stream IDs from "first" to "last", inclusive, among the B+tree keys with the given prefix. It
// returns their range of positions in the tree.
func (s stream) between(prefix []byte, first, last StreamID) ranks {
	from, _ := s.tree.Rank(first.keyUnder(prefix))
	to, found := s.tree.Rank(last.keyUnder(prefix))
	if found {
		to++
	}
	return ranks{from, max(from, to)}
}

// This method finds the stream IDs above "id" among the B+tree keys with the given prefix. It returns their range of
// positions in the tree.
func (s stream) after(prefix []byte, id StreamID) ranks {
	first, ok := id.Next()
	if !ok {
		return ranks{}
	}
	return s.between(prefix, first, MaxStreamID())
}

// under returns the positions, in the stream's B+tree, of the keys that begin with the prefix. The prefix must start
// with a tag byte, such as entryTag.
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

// maxEntryFields bounds the number of fields in one stream entry. Each field and each value takes one byte more in a
// reply than in storage. The limit keeps that overhead so small that any stored entry fits into a reply.
const maxEntryFields = 1 << 19

// validEntry checks that "words" holds valid field-value pairs for one stream entry. The whole entry is stored as one
// B+tree value, so its total size must not exceed MaxValue.
func validEntry(words [][]byte) error {
	if len(words) == 0 || len(words)%2 != 0 {
		return invalid("an entry of a stream needs one or more fields, each with a value")
	}
	if len(words) > 2*maxEntryFields {
		return tooLarge(redislimit.Value, "a stream entry has more than %d fields, the maximum: add several entries", maxEntryFields)
	}
	if entryBytes(words) > MaxValue {
		return tooLarge(redislimit.Value, "the fields and values of a stream entry have more than %d bytes, the maximum: add several entries", MaxValue)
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

func (s stream) replyEntry(e tree.Entry) {
	s.reply.Begin(KindArray)
	s.reply.Bulk(streamIDOf(e.Key()).Text())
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
