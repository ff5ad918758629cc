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

// predict guesses which undeclared keys the waiting jobs will read, and prefetches those keys. The guess is based on
// the reads of "example", a script call that has just run. It covers only the waiting jobs with the same script and
// user. An attempt makes at most one prediction per script.
func (tx *Tx) predict(example *Job, waiting []*Job) {
	if example.Call == nil || len(tx.predicted) == maxPredictions || slices.Contains(tx.predicted, example.Call.Function()) {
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

// prediction is the state of one call of Tx.predict. prediction implements readahead.Round.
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

func (p *prediction) TypeOf(key []byte) collection.Type {
	return p.tx.entries[string(key)].typ.Visible()
}

// Expect schedules the prefetch of a key that the job p.calls[call] will probably read. It skips the key if that
// job's user may not read it.
func (p *prediction) Expect(call int, key []byte) {
	if j := p.calls[call]; len(p.records.unsent) < maxPrefetchedReads && j.Call.MayRead(key) {
		p.tx.addMissing(&p.records, j, [][]byte{key})
	}
}

// Read runs a read-only op on a collection, and returns the op's reply. The reply is empty after a failure. The key
// must already be in tx.entries.
//
// Package readahead uses the reply to guess what the waiting jobs will read. Any data that the op fetches stays in
// the Tx for those jobs.
func (p *prediction) Read(key []byte, op *collection.Op) collection.Reply {
	e := p.tx.entries[string(key)]
	nodes := &bestEffortNodes{tx: p.tx, tree: e.treeID(), op: op}
	result, _ := collection.Run(op, collection.Stored{Exists: e.exists, Type: e.typ, Body: e.value, Nodes: nodes})
	return result.Reply
}

// bestEffortNodes supplies the B+tree nodes of a collection to a read-only op that serves only for prefetching. It
// asks the shard for missing nodes at most once. If that request fails, no job is affected.
type bestEffortNodes struct {
	tx   *Tx
	tree treeID
	op   *collection.Op
	// fetched is true once the shard has been asked for missing B+tree nodes. The shard is not asked a second time,
	// because the nodes are needed only for an optional prefetch.
	fetched bool
}

// errNodeNotFetched means that a prefetch still lacks a node after one request to the shard. The prefetch then gives
// up, because it may send only one such request.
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
