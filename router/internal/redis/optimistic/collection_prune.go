package optimistic

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/effect"
)

// A shard prunes a sorted set without a new version, and gives the changed nodes new numbers (C36). So all fetched nodes
// stay valid, and a job continues on the tree that it has read until it needs a node that the shard no longer has. It then
// rebases: it repeats the attempt's ops on the shard's present head (C37). A conflict instead would starve every job
// that takes longer than the pause between two prunes.

// derivation says how an attempt has built its state of a sorted set. It is immutable, because undo logs share it.
type derivation struct {
	// head is one that the shard has stored.
	head []byte
	// ops are the encoded ops of all jobs that have changed the set, also under an earlier key.
	ops [][]byte
}

func awaitsPrune(r *kvpb.GetResponse) bool {
	return r.GetType() == kvpb.ValueType(collection.SortedSet) && collection.NextPrune(r.GetValue()) != 0
}

// hasLostPrunes compares two heads of one version. They differ without stale names in the first only after a recovery.
func hasLostPrunes(read, present *kvpb.GetResponse) bool {
	return read.GetType() == kvpb.ValueType(collection.SortedSet) && !awaitsPrune(read) && !bytes.Equal(read.Value, present.GetValue())
}

// with returns the derivation after a further op, or nil if d is nil.
func (d *derivation) with(op []byte) *derivation {
	if d == nil {
		return nil
	}
	return &derivation{head: d.head, ops: append(d.ops, op)}
}

func (n *nodes) noteHead(key, head []byte) {
	if n.latestHeads == nil {
		n.latestHeads = map[string][]byte{}
	}
	n.latestHeads[string(key)] = head
}

// Rebase implements effect.Rebaser. It can be undone like a write, so the restored head always meets its own nodes.
func (s *records) Rebase(key []byte) ([]byte, error) {
	tx, e := s.tx, s.tx.entries[string(key)]
	r := replay{tx: tx, entry: &e, head: e.derivation.head}
	body, err := r.run()
	if err != nil {
		return nil, err
	}
	changes, size := r.changes()
	if err := tx.reserve(size); err != nil {
		return nil, err
	}
	if p := &tx.savepoint; p.open {
		p.entries = append(p.entries, e)
	}
	e.value, e.derivation = body, &derivation{head: r.head, ops: e.derivation.ops}
	if err := tx.store(e); err != nil {
		return nil, err
	}
	tx.nodes.apply(e.treeID(), &changes, tx.savepoint.nodes)
	return body, nil
}

// replay repeats the ops of a [derivation] on a newer head. It collects its changes apart from the Tx, because a read may
// fail before its end.
type replay struct {
	tx      *Tx
	entry   *entry
	head    []byte
	op      []byte // the op that is running
	written map[uint64][]byte
}

// run returns the set's head after the ops. It starts over if a further prune replaces a node that it needs.
func (r *replay) run() ([]byte, error) {
	for {
		latest := r.tx.nodes.latestHeads[r.entry.treeID().storedAt]
		if bytes.Equal(latest, r.head) {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_FAULT, "the collection %.64q lacks a node", r.entry.key)
		}
		r.head, r.written = latest, map[uint64][]byte{}
		if body, err := r.runOps(); !errors.Is(err, effect.ErrPruned) {
			return body, err
		}
	}
}

func (r *replay) runOps() ([]byte, error) {
	// Each op has passed its limits before, and must not fail at them in a tree of another shape.
	s := collection.Stored{Exists: true, Type: collection.SortedSet, Body: r.head, Nodes: r, Large: true}
	for _, encoded := range r.entry.derivation.ops {
		op, err := collection.ParseOp(encoded)
		if err != nil {
			return nil, err
		}
		r.op = encoded
		result, err := collection.Run(&op, s)
		r.tx.pacer.AddWork(result.Work)
		if err != nil {
			return nil, err
		}
		if result.Effect != collection.Updated {
			return nil, &conflict{hash: r.entry.hash}
		}
		s.Body = result.Body
		for _, number := range result.Freed {
			delete(r.written, number)
		}
		for _, node := range result.Written {
			r.written[node.Number] = node.Data
		}
	}
	return s.Body, nil
}

// Node implements collection.Nodes.
func (r *replay) Node(number uint64) ([]byte, error) {
	if data := r.written[number]; data != nil {
		return data, nil
	}
	id := nodeID{r.entry.treeID(), number}
	if data := r.tx.nodes.fetched[id]; data != nil {
		return data, nil
	}
	return r.tx.fetchNode(id, lookup{op: r.op}, r.entry.hash)
}

// changes returns what replaces the attempt's changed nodes of the set by the replay's, and the memory of those.
func (r *replay) changes() (c tree.Changes, size int) {
	for id := range r.tx.nodes.changed {
		if id.treeID == r.entry.treeID() && r.written[id.number] == nil {
			c.Freed = append(c.Freed, id.number)
		}
	}
	for number, data := range r.written {
		c.Written = append(c.Written, tree.Node{Number: number, Data: data})
		size += nodeOverhead + len(data)
	}
	return c, size
}
