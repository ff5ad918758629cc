package readahead

import (
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// Example records the keys and nodes that one call of a script had to fetch, and the writes that returned IDs to
// it. Predict derives from that what the waiting calls of the same script will fetch (C25). The zero value is empty.
//
// A script typically builds an undeclared key from an ID, as in "job:17:lock". It has received that ID as an
// argument, popped it from a collection, or counted it with INCR. The next calls do the same with their own IDs.
// So a prediction has three steps:
//
//  1. It collects the candidate IDs of the example call, each with its counterpart in every waiting call: the
//     word at the same place of the same argument, the next element of the collection, or the next number.
//  2. It looks for those IDs in the keys, fields and members that the example call has missed.
//  3. It substitutes the IDs of each waiting call, and has the round read all results in one round trip.
//
// A call waits for each key that no prediction has found. Without predictions, BullMQ outside a namespace takes
// 34 % more CPU with 64 jobs at once (medians of five pairs).
type Example struct {
	misses  []miss
	sources []idSource
}

// miss is a read for which a call had to wait.
type miss struct {
	key []byte
	// op is the encoded operation that needed a tree node of the key. It is nil if the call needed the key's record.
	op []byte
}

// idSource is a write whose result a call may have used as an ID: an increment or a pop.
type idSource struct {
	key []byte
	// pop is the operation that popped an element. It is zero for an increment.
	pop collection.Code
	// value is the new value of the counter, or the encoded reply of the pop.
	value []byte
}

// Arguments are the inputs of one call of a script.
type Arguments struct {
	// Keys are the declared keys of the call.
	Keys [][]byte
	// Args are the call's arguments other than its declared keys.
	Args [][]byte
}

// Round gives a prediction access to the waiting calls of a script and to the round's data. The calls are
// numbered from zero, in the order in which they will run.
type Round interface {
	// Calls returns the number of waiting calls, which is at least one.
	Calls() int
	// Arguments returns the inputs of a waiting call.
	Arguments(call int) Arguments
	// TypeOf returns the type of a key that was used by the call on which the prediction is based.
	TypeOf(key []byte) collection.Type
	// Read runs a read-only operation on a collection that the example call has used, and fetches the nodes that
	// the operation needs. The reply is empty if that fails.
	Read(key []byte, op *collection.Op) collection.Reply
	// Expect tells the round that a waiting call will probably read a key.
	Expect(call int, key []byte)
}

// Reset empties the Example for the next call, and keeps its memory.
func (x *Example) Reset() { *x = Example{misses: x.misses[:0], sources: x.sources[:0]} }

// NoteMiss records that the call had to fetch data for a key. The argument op is the encoded operation that needed a
// tree node, or nil if the call needed the key's record.
func (x *Example) NoteMiss(key, op []byte) {
	if len(x.misses) < maxMisses {
		x.misses = append(x.misses, miss{key: key, op: op})
	}
}

// NoteWrite records a write of the call if it is an increment or a pop, whose result may be an ID.
func (x *Example) NoteWrite(c *effect.Change) {
	switch {
	case len(x.sources) == maxIDSources:
	case c.Kind == command.Increment:
		x.sources = append(x.sources, idSource{key: c.Key, value: c.Record.Value})
	case c.Op != nil && slices.Contains(pops, c.Op.Code):
		x.sources = append(x.sources, idSource{key: c.Key, pop: c.Op.Code, value: c.Op.Reply})
	}
}

var pops = []collection.Code{collection.LPop, collection.RPop, collection.ZPopMin, collection.ZPopMax}

// Predict calls round.Expect with each key that a waiting call will probably have to fetch. It also fetches, through
// round.Read, the nodes of the fields and members that those calls will probably use. The result says whether it has
// predicted any such field or member. The first parameter holds the arguments of the call that the Example has
// recorded. Predict stops at the deadline, in case a read is slow.
func (x *Example) Predict(own Arguments, round Round, deadline time.Time) (predictedNodes bool) {
	ids := idsInArguments(own, round)
	for _, s := range x.sources {
		if time.Now().Before(deadline) {
			x.addIDsOfSource(ids, s, round)
		}
	}
	for _, m := range x.misses {
		if !time.Now().Before(deadline) {
			break
		}
		if m.op != nil {
			predictedNodes = predictNodes(m, ids, round) || predictedNodes
			continue
		}
		for call, key := range ids.variants(m.key, round.Calls()) {
			if key != nil {
				round.Expect(call, key)
			}
		}
	}
	return predictedNodes
}

// addIDsOfSource adds the result of an increment or a pop to the candidate IDs. It assumes that each waiting call
// increments the counter by one, or pops the next element. Finding the next elements may take a read. A pop is
// therefore skipped unless a word of its element occurs in a key that the call had to fetch.
func (x *Example) addIDsOfSource(ids ids, s idSource, round Round) {
	if s.pop == 0 {
		n, _ := strconv.ParseInt(string(s.value), 10, 64)
		ids.add(s.value, func(call int) []byte { return strconv.AppendInt(nil, n+int64(call)+1, 10) })
		return
	}
	popped := firstBulk(collection.Reply(s.value))
	if !slices.ContainsFunc(x.misses, func(m miss) bool { return sharesWord(m.key, popped) }) {
		return
	}
	next := nextElements(s, round)
	ids.addWords(popped, func(call int) []byte {
		if call >= len(next) {
			return nil
		}
		return next[call].Bytes
	})
}

// firstBulk returns the string of a reply, or its first string if the reply is an array.
func firstBulk(reply collection.Reply) []byte {
	v, rest := reply.Next()
	if v.Kind.IsAggregate() {
		v, _ = rest.Next()
	}
	return v.Bytes
}

// nextElements returns the elements that the waiting calls will pop, or fewer if the collection is shorter.
// They may be in reverse order, which does not matter because the round reads the keys of all calls together.
func nextElements(s idSource, round Round) []collection.Value {
	n := round.Calls()
	op := collection.Op{Code: collection.LRange, Ints: []int64{0, int64(n - 1)}}
	switch s.pop {
	case collection.RPop:
		op.Ints = []int64{int64(-n), -1}
	case collection.ZPopMin:
		op.Code = collection.ZRange
	case collection.ZPopMax:
		op.Code, op.Flags = collection.ZRange, collection.ZReverse
	default:
	}
	return round.Read(s.key, &op).Decode().Items
}

// multiLookups maps a type of collection to the operation that looks up many of its fields or members at once.
var multiLookups = map[collection.Type]collection.Code{
	collection.Hash: collection.HMGet, collection.Set: collection.SMIsMember, collection.SortedSet: collection.ZMScore,
}

// predictNodes handles an operation that had to fetch the tree node of a field or member. If the name of that field
// or member contains an ID, predictNodes derives the corresponding name for each waiting call. It then looks up those
// names, which fetches their nodes, and returns true.
func predictNodes(m miss, ids ids, round Round) bool {
	missed, err := collection.ParseOp(m.op)
	code := multiLookups[round.TypeOf(m.key)]
	if err != nil || code == 0 {
		return false
	}
	names := slices.DeleteFunc(ids.variants(missed.Arg(0), round.Calls()), func(name []byte) bool { return name == nil })
	if len(names) == 0 {
		return false
	}
	round.Read(m.key, &collection.Op{Code: code, Args: names})
	return true
}
