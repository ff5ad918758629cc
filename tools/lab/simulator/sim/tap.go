package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// tap wraps a store's engine and shows every committed batch to the checker.
type tap struct {
	*mem.Engine
	node *node
}

// progress is the applied state of an engine space.
type progress struct {
	shard    ident.ShardID // 0: not yet known
	sequence uint64
	index    uint64
	durable  uint64 // the last synced sequence

	conf, durableConf fsm.Configuration
	generation        uint32
	since             uint64 // the index of the snapshot with which the replica entered its generation
}

// touched is what a batch does to one space.
type touched struct {
	space   engine.Space
	effects []effect
}

// effect is a mutation of one key, in the order of versions.
type effect struct {
	key, value string
	deleted    bool
	expiry     uint64 // the record's expiry, or 0 for none
	version    uint64 // the record's version
	at         Time   // when a replica first applied the mutation
	// operation is the client operation that caused the write. It is nil for a delete that has not been matched to an
	// operation yet.
	operation *operation
	foreign   bool // foreign marks a placeholder for a write whose key went to the other child of a split.
	reaped    bool // the key may have expired, so no client operation need explain the delete

	// These fields are set only for the keys of collections. The field value may then hold a collection's head.
	typ      collection.Type
	source   *opSource
	contents *contents
}

// NewBatch returns a batch that remembers what is written to shards.
func (t tap) NewBatch() engine.Batch { return &tappedBatch{Batch: t.Engine.NewBatch()} }

// Commit reports the batch to the checker before any client gets a response.
func (t tap) Commit(b engine.Batch, sync bool) error {
	h := b.(*tappedBatch)
	staged := t.node.fault
	err := t.Engine.Commit(h.Batch, sync)
	if err == nil || staged != nil && t.node.fault == nil && staged.Applied {
		for _, row := range h.rows {
			t.node.noteRow(ident.ShardID(row.Shard.Id), row)
			t.node.world.pd.shards[ident.PeerID(row.Peer)] = ident.ShardID(row.Shard.Id)
		}
		if h.kept != nil {
			t.node.world.kept.check(t.node, h.kept)
		}
		for _, id := range h.deletedRows {
			t.node.noteRow(id, nil)
		}
		for i := range h.touched {
			t.node.world.checker.committed(t.node, &h.touched[i])
		}
		for _, row := range h.rows {
			hasData := row.State == localpb.ReplicaState_REPLICA_STATE_RUNNING || row.Shard.Parent != 0 && row.Space != 0
			if hasData && !t.node.rowsInDoubt {
				t.node.checkInstalled(row)
			}
		}
		if err != nil && len(h.rows) > 0 {
			t.node.rowsInDoubt = true
		}
		if sync {
			t.node.synced()
		}
	}
	return err
}

// tappedBatch is a batch that records its writes.
type tappedBatch struct {
	engine.Batch
	touched []touched
	rows    []*localpb.Replica // the catalog rows that the batch writes
	// deletedRows lists the shards deleted from the catalog.
	deletedRows []ident.ShardID
	kept        *localpb.Kept
}

// dataPrefix is the prefix of user keys in the engine.
const dataPrefix = 'd'

// isTapped reports whether the checker takes the writes of an engine key from the batch. Writes to collections reach
// the checker through addObserved instead.
func isTapped(key []byte) bool {
	return key[0] == dataPrefix && !isCollectionKey(string(keys.UserKey(key)))
}

func (b *tappedBatch) Put(s engine.Space, key, value []byte) {
	b.Batch.Put(s, key, value)
	if s == engine.Local {
		b.recordRow(key, value)
		b.recordKept(key, value)
	}
	if t := b.touch(s); t != nil && isTapped(key) {
		t.effects = append(t.effects, effect{key: string(keys.UserKey(key)), value: string(value)})
	}
}

func (b *tappedBatch) Delete(s engine.Space, key []byte) {
	b.Batch.Delete(s, key)
	if s == engine.Local {
		b.recordDeletedRow(key)
	}
	if t := b.touch(s); t != nil && isTapped(key) {
		t.effects = append(t.effects, effect{key: string(keys.UserKey(key)), deleted: true})
	}
}

func (b *tappedBatch) Reset() {
	b.Batch.Reset()
	b.touched, b.rows, b.deletedRows, b.kept = b.touched[:0], nil, nil, nil
}

func (b *tappedBatch) touch(s engine.Space) *touched {
	if s == engine.Local {
		return nil
	}
	for i := range b.touched {
		if b.touched[i].space == s {
			return &b.touched[i]
		}
	}
	b.touched = append(b.touched, touched{space: s})
	return &b.touched[len(b.touched)-1]
}

// load reads the state and configuration stored in a space.
func (n *node) load(s engine.Space) (fsm.State, fsm.Configuration, error) {
	view, err := n.engine.View(s)
	if err != nil {
		return fsm.State{}, fsm.Configuration{}, err
	}
	defer view.Release()
	return fsm.Load(view)
}

// loadProgress reads the applied state of all spaces after a start.
func (n *node) loadProgress() {
	clear(n.spaces)
	clear(n.discarded)
	n.rowsInDoubt = false
	for _, s := range n.engine.Spaces() {
		if s == engine.Local {
			continue
		}
		state, conf, err := n.load(s)
		if err != nil {
			continue // the space exists but is still empty
		}
		id := n.shardIn(s)
		if id == 0 {
			continue // the space is not in the catalog
		}
		n.spaces[uint32(s)] = &progress{
			shard: id, sequence: state.Sequence, index: state.Applied.Index, durable: state.Sequence, conf: conf, durableConf: conf, generation: state.Generation,
		}
		n.world.checker.checkState(n, id, state)
	}
}

// reached returns the node's applied state of a shard.
func (n *node) reached(id ident.ShardID) *progress {
	for _, p := range n.spaces {
		if p.shard == id {
			return p
		}
	}
	return &progress{}
}

// respondsFrom returns the applied state against which the node's responses for a shard are checked. That may be the
// last state of a discarded replica: a move or a split can discard a replica while a response waits for a sync.
func (n *node) respondsFrom(id ident.ShardID) *progress {
	p := n.reached(id)
	if last := n.discarded[id]; p.index == 0 && last != nil {
		return last
	}
	return p
}

// learn records the shard of each reported replica ID.
func (p *pd) learn(reports []*pdpb.ReplicaReport) {
	for _, r := range reports {
		p.shards[ident.PeerID(r.Peer)] = ident.ShardID(r.Shard)
	}
}
