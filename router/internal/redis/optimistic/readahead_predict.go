package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
)

// Call describes a job that is one call of a script. From the keys that one call has read, the round guesses and
// prefetches the keys that later calls of that script will read (C25). See readahead.Example.
type Call interface {
	// Function returns a comparable value that is equal for all calls of one script.
	Function() any
	// Args returns the call's arguments other than its declared keys.
	Args() [][]byte
	// MayRead reports whether the script's user has permission to read a key. The key is only the router's guess, and
	// the user has not asked for it. So the check must not be logged or audited.
	MayRead(key []byte) bool
}

// predict guesses which keys the waiting jobs will read besides their declared ones, and prefetches those keys. The
// guess is based on "example", a job that has just run and had to wait for reads. Only calls of the same script by
// the same user are considered, and each script only once per attempt.
func (tx *Tx) predict(example *Job, waiting []*Job) {
	if example.Call == nil || tx.confined || len(tx.predicted) == maxPredictions || slices.Contains(tx.predicted, example.Call.Function()) {
		return
	}
	tx.predicted = append(tx.predicted, example.Call.Function())
	calls := slices.DeleteFunc(slices.Clone(waiting), func(j *Job) bool {
		return j.Call == nil || j.Call.Function() != example.Call.Function() || j.User != example.User
	})
	if len(calls) == 0 {
		return
	}
	p := &prediction{tx: tx, calls: calls}
	predictedNodes := tx.example.Predict(example.arguments(), p, time.Now().Add(slowRead))
	if !predictedNodes && len(p.records.unsent) == 0 {
		return
	}
	tx.runner.Predictions.Add(1)
	tx.fetchBestEffort(&p.records)
}

func (j *Job) arguments() readahead.Arguments {
	return readahead.Arguments{Keys: j.leadingKeys(), Args: j.Call.Args()}
}

// prediction holds the state for guessing and prefetching the keys that the waiting jobs of a round will read. The
// jobs all run the same script. Tx.predict creates it, and package readahead uses it through the interface
// readahead.Round.
type prediction struct {
	tx *Tx
	// calls are the waiting jobs for which keys are guessed and prefetched. They all call the same script.
	calls []*Job
	// The field "records" holds the reads to send, one for each key that the round's remaining jobs will probably
	// need.
	records fetch
}

func (p *prediction) Calls() int { return len(p.calls) }

func (p *prediction) Arguments(call int) readahead.Arguments { return p.calls[call].arguments() }

func (p *prediction) TypeOf(key []byte) collection.Type { return p.tx.entries[string(key)].typ }

// Expect schedules the prefetch of a key that the job p.calls[call] will probably read. It skips the key if that
// job's user may not read it.
func (p *prediction) Expect(call int, key []byte) {
	if j := p.calls[call]; len(p.records.unsent) < maxPrefetchedReads && j.Call.MayRead(key) {
		p.tx.addMissing(&p.records, j, [][]byte{key})
	}
}

// Read lets package readahead look into a collection, to guess what the round's remaining jobs will read. It runs a
// read-only op and returns the reply, which is empty after a failure. The round must already have used the key. Data
// that the op fetches stays in the Tx, so those jobs need not fetch it again.
func (p *prediction) Read(key []byte, op *collection.Op) collection.Reply {
	e := p.tx.entries[string(key)]
	nodes := &bestEffortNodes{tx: p.tx, tree: e.treeID(), op: op}
	result, _ := collection.Run(op, collection.Stored{Exists: e.exists, Type: e.typ, Body: e.value, Nodes: nodes})
	return result.Reply
}

// To prefetch data for its remaining jobs, a round may run an extra read-only op on a collection. bestEffortNodes
// supplies that op with the nodes of the collection's B+tree. It reads from the shard at most once. If the read
// fails, no job is affected.
type bestEffortNodes struct {
	tx   *Tx
	tree treeID
	op   *collection.Op
	// fetched is true once the shard has been asked for missing parts of the collection. The op is only a prefetch,
	// so it gives up instead of asking again.
	fetched bool
}

// errNodeNotFetched ends a prefetch from a collection. The prefetch may ask the shard only once for nodes of the
// collection's B+tree. The error means that a needed node is still missing after that.
var errNodeNotFetched = errors.New("the prediction has not fetched the node")

func (n *bestEffortNodes) Node(number uint64) ([]byte, error) {
	id := nodeID{n.tree, number}
	if !n.fetched && n.tx.findNode(id) == nil {
		n.fetched = true
		n.tx.fetchBestEffort(&fetch{unsent: []lookup{{key: []byte(id.storedAt), node: number, op: collection.AppendOp(nil, n.op), job: n.tx.job}}})
	}
	if data := n.tx.findNode(id); data != nil {
		return data, nil
	}
	return nil, errNodeNotFetched
}
