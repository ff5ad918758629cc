package optimistic

import (
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// A script builds an undeclared key from an ID that it has been given, has popped or has counted. The
// next calls of that script do the same with their IDs. So when a call has waited for reads, the round
// looks for such IDs in what it has missed, puts in those of the other calls, and reads the results at
// once (C25). That costs far less than to run the calls on trial, which remains for all other cases.
//
// A wrong prediction wastes a read and its memory: no job sees a key that it does not ask for.
//
// With trials alone, a plain BullMQ job cost the cluster 31 % more CPU time. With neither, it cost twice
// as much, and took 7.2 round trips for reads instead of 1.0 (medians of three pairs, 64 jobs at once).

// Call is a job that is one call of a function.
type Call interface {
	// Function is comparable, and equal for the calls of one function.
	Function() any
	// Args are the arguments other than the job's Keys.
	Args() [][]byte
	// MayRead checks the caller's right without leaving a trace.
	MayRead(key []byte) bool
}

// example is what the current job has shown of itself.
type example struct {
	missed  []lookup
	sources []source
}

// source is a write that has given a job a value.
type source struct {
	key   []byte
	pop   collection.Code // zero for a counter
	value []byte          // the counter, or the reply of the pop
}

func (x *example) reset() { *x = example{missed: x.missed[:0], sources: x.sources[:0]} }

func (x *example) noteMiss(l lookup) {
	if len(x.missed) < maxExampleMisses {
		x.missed = append(x.missed, l)
	}
}

func (x *example) noteWrite(c *effect.Change) {
	switch {
	case len(x.sources) == maxExampleSources:
	case c.Kind == command.Increment:
		x.sources = append(x.sources, source{key: c.Key, value: c.Record.Value})
	case c.Op != nil && slices.Contains(pops, c.Op.Code):
		x.sources = append(x.sources, source{key: c.Key, pop: c.Op.Code, value: c.Op.Reply})
	}
}

var pops = []collection.Code{collection.LPop, collection.RPop, collection.ZPopMin, collection.ZPopMax}

// predict reads what the later calls of a function will probably miss, given the call that has just run.
// It reports whether it has found IDs in any miss. After a slow read it looks no further.
func (tx *Tx) predict(first *Job, later []*Job) bool {
	if first.Call == nil || tx.confined || len(tx.predicted) == maxPredictions || slices.Contains(tx.predicted, first.Call.Function()) {
		return false
	}
	tx.predicted = append(tx.predicted, first.Call.Function())
	calls := slices.DeleteFunc(slices.Clone(later), func(j *Job) bool {
		return j.Call == nil || j.Call.Function() != first.Call.Function() || j.User != first.User
	})
	if len(calls) == 0 {
		return false
	}
	ids, giveUp := idsInArguments(first, calls), time.Now().Add(slowRead)
	for _, s := range tx.example.sources {
		if time.Now().Before(giveUp) {
			tx.addIDsOfSource(ids, s, len(calls))
		}
	}
	var records fetch
	foundNames := false
	for _, l := range tx.example.missed {
		if !time.Now().Before(giveUp) {
			break
		}
		if l.op != nil {
			foundNames = tx.predictNames(l, ids, len(calls)) || foundNames
			continue
		}
		for i, key := range ids.variants(l.key, len(calls)) {
			if len(records.unsent) < maxGuessedReads && key != nil && calls[i].Call.MayRead(key) {
				tx.addMissing(&records, calls[i], [][]byte{key})
			}
		}
	}
	if !foundNames && len(records.unsent) == 0 {
		return false
	}
	tx.runner.Predictions.Add(1)
	tx.fetchGuessed(&records)
	return true
}

// addIDsOfSource expects each later call to count one further, or to pop the next element.
func (tx *Tx) addIDsOfSource(ids ids, s source, calls int) {
	if s.pop == 0 {
		n, _ := strconv.ParseInt(string(s.value), 10, 64)
		ids.add(s.value, func(call int) []byte { return strconv.AppendInt(nil, n+int64(call)+1, 10) })
		return
	}
	popped := firstBulk(collection.Reply(s.value))
	if !slices.ContainsFunc(tx.example.missed, func(l lookup) bool { return sharesWord(l.key, popped) }) {
		return
	}
	next := tx.nextElements(s, calls)
	ids.addWords(popped, func(call int) []byte {
		if call >= len(next) {
			return nil
		}
		return next[call].Bytes
	})
}

func firstBulk(reply collection.Reply) []byte {
	v, rest := reply.Next()
	if v.Kind.IsAggregate() {
		v, _ = rest.Next()
	}
	return v.Bytes
}

// nextElements returns the next n elements to be popped, if there are so many. Their order does not matter.
func (tx *Tx) nextElements(s source, n int) []collection.Value {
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
	return tx.readAhead(s.key, &op).Decode().Items
}

// nameLookups are the ops that read the leaves of many fields or members.
var nameLookups = map[collection.Type]collection.Code{
	collection.Hash: collection.HMGet, collection.Set: collection.SMIsMember, collection.SortedSet: collection.ZMScore,
}

// predictNames fetches the nodes that an op will miss for the fields or members of the later calls.
func (tx *Tx) predictNames(l lookup, ids ids, calls int) (found bool) {
	missed, err := collection.ParseOp(l.op)
	code := nameLookups[tx.entries[string(l.key)].typ]
	if err != nil || code == 0 {
		return false
	}
	names := slices.DeleteFunc(ids.variants(missed.Arg(0), calls), func(name []byte) bool { return name == nil })
	if len(names) == 0 {
		return false
	}
	tx.readAhead(l.key, &collection.Op{Code: code, Args: names})
	return true
}

// readAhead runs a reading op on a key that the round has used, and so fetches its nodes. After a failure
// there is no reply.
func (tx *Tx) readAhead(key []byte, op *collection.Op) collection.Reply {
	e := tx.entries[string(key)]
	nodes := &guessedNodes{tx: tx, tree: e.treeID(), op: op}
	result, _ := collection.Run(op, collection.Stored{Exists: e.exists, Type: e.typ, Body: e.value, Nodes: nodes})
	return result.Reply
}

// guessedNodes fetches only once. Unlike a job's read, one that fails leaves no trace in the round.
type guessedNodes struct {
	tx      *Tx
	tree    treeID
	op      *collection.Op
	fetched bool
}

func (g *guessedNodes) Node(number uint64) ([]byte, error) {
	id := nodeID{g.tree, number}
	if !g.fetched && g.tx.findNode(id) == nil {
		g.fetched = true
		g.tx.fetchGuessed(&fetch{unsent: []lookup{{key: []byte(id.storedAt), node: number, op: collection.AppendOp(nil, g.op), job: g.tx.job}}})
	}
	if data := g.tx.findNode(id); data != nil {
		return data, nil
	}
	return nil, errDeferred
}
