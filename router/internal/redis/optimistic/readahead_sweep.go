package optimistic

import (
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
)

// sweepOf returns a collection's Sweep, and creates it if needed. If the round has renamed the collection, pass its
// original key.
func (n *nodes) sweepOf(key string) *readahead.Sweep {
	if n.sweeps == nil {
		n.sweeps = map[string]*readahead.Sweep{}
	}
	if n.sweeps[key] == nil {
		n.sweeps[key] = &readahead.Sweep{}
	}
	return n.sweeps[key]
}

// sweep prefetches more of a collection if the current job seems to be looping over it. Call it whenever an op has
// had to fetch a node of the collection's B+tree from the shard. "id" identifies that node, and "missed" is the op in
// encoded form.
func (tx *Tx) sweep(id nodeID, missed []byte) {
	s, stored := tx.nodes.sweepOf(id.storedAt), tx.reads[id.storedAt]
	f := fetch{maxBytes: int(tx.runner.config.Budget.Max / sweepShare)}
	if tx.readBytes+tx.nodes.bytes >= f.maxBytes {
		return
	}
	s.NoteNode(id.number, tx.nodes.find(id))
	var args [][]byte
	if tx.job.Call != nil {
		args = tx.job.Call.Args()
	}
	for _, op := range s.AfterMiss(collection.Type(stored.GetType()), stored.GetValue(), missed, args) {
		segment := lookup{key: []byte(id.storedAt), op: collection.AppendOp(nil, &op), maxBytes: readahead.MaxSegmentBytes, job: tx.job}
		f.unsent = append(f.unsent, segment)
	}
	if len(f.unsent) > 0 {
		tx.Blocked(func() { tx.fetchBestEffort(&f) })
	}
}
