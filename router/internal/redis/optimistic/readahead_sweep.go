package optimistic

import (
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
)

// sweepOf returns the current job's read-ahead state for the collection that a shard stores under a key.
func (n *nodes) sweepOf(key string) *readahead.Sweep {
	if n.sweeps == nil {
		n.sweeps = map[string]*readahead.Sweep{}
	}
	if n.sweeps[key] == nil {
		n.sweeps[key] = &readahead.Sweep{}
	}
	return n.sweeps[key]
}

// sweep reads ahead in a collection. It is called after the current job has had to fetch a tree node for the given
// encoded op. If the job keeps missing nodes, this method fetches many further nodes at once. readahead.Sweep decides
// when.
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
