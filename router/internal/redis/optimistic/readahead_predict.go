package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
)

// Call describes a job that is one call of a script. The round uses it to predict the job's undeclared keys from those
// of another call (C25); readahead.Example explains how.
type Call interface {
	// Function returns a comparable value that is equal for all calls of one script.
	Function() any
	// Args returns the call's arguments other than its declared keys.
	Args() [][]byte
	// MayRead reports whether the caller has permission to read a key. The check must not be logged or audited.
	MayRead(key []byte) bool
}

// predict prefetches the undeclared keys that the waiting jobs will probably read. It derives those keys from the job
// in the first argument, which has just had to wait for a read. It considers only calls of the same script by the
// same user, and each script once per attempt.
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

// prediction is the state of one call of Tx.predict. It implements readahead.Round.
type prediction struct {
	tx *Tx
	// calls are the waiting jobs whose keys are being predicted. They all call the same script.
	calls []*Job
	// records collects the reads of the predicted keys.
	records fetch
}

func (p *prediction) Calls() int { return len(p.calls) }

func (p *prediction) Arguments(call int) readahead.Arguments { return p.calls[call].arguments() }

func (p *prediction) TypeOf(key []byte) collection.Type { return p.tx.entries[string(key)].typ }

// Expect adds a predicted key to the keys that will be prefetched, if the user of the call with the given index may
// read that key.
func (p *prediction) Expect(call int, key []byte) {
	if j := p.calls[call]; len(p.records.unsent) < maxPrefetchedReads && j.Call.MayRead(key) {
		p.tx.addMissing(&p.records, j, [][]byte{key})
	}
}

// Read runs a read-only op on a collection that the round has used. Running the op fetches the tree nodes that it
// needs. The reply is empty after a failure.
func (p *prediction) Read(key []byte, op *collection.Op) collection.Reply {
	e := p.tx.entries[string(key)]
	nodes := &bestEffortNodes{tx: p.tx, tree: e.treeID(), op: op}
	result, _ := collection.Run(op, collection.Stored{Exists: e.exists, Type: e.typ, Body: e.value, Nodes: nodes})
	return result.Reply
}

// bestEffortNodes supplies the tree nodes for an op that runs only to predict keys. It fetches at most once. Unlike a
// job's read, a fetch that fails has no consequence for the round.
type bestEffortNodes struct {
	tx   *Tx
	tree treeID
	op   *collection.Op
	// fetched is true once a fetch has been tried. No second fetch is allowed.
	fetched bool
}

// errNodeNotFetched stops an op that runs only to predict keys, if a tree node is still missing after the single
// fetch that the op is allowed.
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
