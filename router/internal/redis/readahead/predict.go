package readahead

import (
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// Example is a record of one script call: what it had to read from the shards, and which IDs its writes returned.
// Predict uses the record to guess what the script's queued calls will read, so that the round can prefetch the data
// (C25). The zero value is empty.
//
// A script often builds a key name from an ID, as in "job:17:lock". It has received that ID as an argument, popped it
// from a collection, or generated it with INCR. Later calls do the same with their own IDs. So Predict takes three
// steps:
//
//  1. It collects the strings that may be IDs in the recorded call. For each, it works out the corresponding ID of
//     every queued call. For example, if INCR returned 17, the next call will get 18.
//  2. It looks for those IDs in the names of the keys, fields and members that the recorded call had to read.
//  3. It substitutes each queued call's IDs into those names, and the round reads them all in one round trip.
//
// Any key that Predict overlooks is read when the call needs it. Eight batches of 64 calls that each add a task to a
// spread queue take 61 round trips and 29 KB, and without the prediction 560 and 28 KB.
type Example struct {
	misses  []miss
	sources []idSource
}

// miss is a read that a running script had to wait for, because the data was not prefetched.
type miss struct {
	key []byte
	// A large collection is read in parts. If the script waited for such a part, op is the encoded op that needed it,
	// such as an HGET. If the script waited for the key's main record, op is nil.
	op []byte
}

// idSource is an increment or a pop that a script has executed. The script may have used the result as an ID in a key
// name.
type idSource struct {
	key []byte
	// pop is the kind of pop, such as LPOP, that the script executed. It is zero if the script incremented the key
	// instead.
	pop collection.Code
	// value is the result that the script received: the number after an increment, or the encoded reply of a pop.
	value []byte
}

// Arguments are the inputs of one call of a script.
type Arguments struct {
	// Keys are the declared keys of the call.
	Keys [][]byte
	// Args are the call's arguments other than its declared keys.
	Args [][]byte
}

// Round gives Example.Predict access to a round's queued calls of one script, so that Predict can prefetch their
// keys. The calls are numbered from zero, in the order in which they will run.
type Round interface {
	// Calls returns how many calls of the script are waiting to run. There is at least one.
	Calls() int
	// Arguments returns the keys and arguments of the queued script call with the given index.
	Arguments(call int) Arguments
	// TypeOf returns the type of a key. Pass only a key that was used by the script call recorded in the Example.
	TypeOf(key []byte) collection.Type
	// Read runs a read-only op on a collection, and fetches the data that the op needs. If the read fails, the reply
	// is empty. Pass only a key that was used by the script call recorded in the Example.
	Read(key []byte, op *collection.Op) collection.Reply
	// Expect asks the round to prefetch a key that a queued script call will probably read. The first argument is the
	// index of that call.
	Expect(call int, key []byte)
}

// Reset empties the Example, so that it can record another script call. It keeps the allocated slices.
func (x *Example) Reset() { *x = Example{misses: x.misses[:0], sources: x.sources[:0]} }

// NoteMiss records a miss. If the read fetched a part of a large collection, pass the encoded op that needed the part.
// For any other read of the key, pass a nil op.
func (x *Example) NoteMiss(key, op []byte) {
	if len(x.misses) < maxMisses {
		x.misses = append(x.misses, miss{key: key, op: op})
	}
}

// NoteWrite records the result of an increment or a pop by the running script, and ignores other writes. Scripts
// often build key names from such results, so Predict uses them to guess the keys of later calls.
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

// Predict guesses what the queued calls of a script will read, based on the earlier call recorded in x. The argument
// "own" holds the KEYS and ARGV of the earlier call. Predict stops at the deadline, in case a read is slow.
//
// Predict passes each guessed key to round.Expect. If it guesses fields or members of a collection, it prefetches
// them with round.Read and returns true.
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

// addIDsOfSource predicts the IDs that the queued calls of a script will get from s, a counter or a collection:
//   - If an earlier call got 17 from INCR, the queued calls will get 18, 19 and so on.
//   - If an earlier call popped an element, the queued calls will pop the next elements. Fetching these may cost a
//     read. So they are fetched only if the earlier call built a key name from its element.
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

// nextElements returns the elements that the queued calls of a script will pop from a collection, at most one per
// call. The elements may be in reverse order. The order does not matter, because the keys built from them are all
// prefetched at once.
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

// predictNodes guesses which fields or members of a collection the queued calls of a script will read, and prefetches
// them. It reports whether it has made a guess.
//
// The guess is based on m, a read by an earlier call. Suppose that call had the argument 17, and read the field
// "job:17". Then a call with the argument 18 will probably read "job:18".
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
