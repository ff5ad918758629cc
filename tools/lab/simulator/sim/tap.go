package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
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

// progress records how far the replica in one engine space has applied its log.
type progress struct {
	versionBase uint64 // that of the last batch, or zero

	shard    ident.ShardID // the replica's shard; 0 if no replica is known to own the space
	sequence uint64
	index    uint64
	stage    command.MajoritySync
	synced   syncedState

	conf, durableConf fsm.Configuration
	// former holds the voters before the last change of them.
	former     electorate
	generation uint32
	// since is the log index of the snapshot with which the replica began its generation, or 0 if it needed no
	// snapshot.
	since uint64
	// installed is the log index of the snapshot from which the space was made in this boot, or 0.
	installed uint64
}

// touched holds the writes that one engine batch makes to one space.
type touched struct {
	space   engine.Space
	effects []effect
}

// effect is one write or deletion of a key. The checker's history of a shard lists the effects in the order of their
// versions.
type effect struct {
	key, value string
	deleted    bool
	expiry     uint64 // the record's expiry, or 0 for none
	version    uint64 // the record's version
	at         Time   // when a replica first applied the mutation
	// operation is the client operation that caused the write. It is nil for a delete that has not been matched to an
	// operation yet.
	operation *operation
	// foreign is true for a placeholder in the history of a split's child. The placeholder replaces a write from
	// before the split whose key went to the other child. It keeps the sequence numbers of later writes unchanged.
	foreign bool
	// reaped is set if the shard may have deleted the key by itself, because the key had expired. For any other
	// deletion, the checker demands that some client has requested it.
	reaped bool
	// recoveries is that of the history in which a record of an etcd was written.
	recoveries int

	// These fields are set for a write to a key of the collection workload. They hold the value's type, the op that
	// made the write, and the resulting contents. If the type is a collection, effect.value holds only the encoded
	// root of its B+tree.
	typ      collection.Type
	source   *opSource
	contents *contents
}

// NewBatch returns an engine batch that also records its writes, so that the checker can inspect them at the commit.
func (t tap) NewBatch() engine.Batch { return &tappedBatch{Batch: t.Engine.NewBatch()} }

// Commit commits the batch to the engine, and reports its writes to the checker. The checker thus sees each write
// before any client gets a response.
func (t tap) Commit(b engine.Batch, sync bool) error {
	h := b.(*tappedBatch)
	staged := t.node.fault
	err := t.Engine.Commit(h.Batch, sync)
	if err == nil || (staged != nil && t.node.fault == nil && staged.Applied) {
		for _, row := range h.rows {
			t.node.noteRow(ident.ShardID(row.Shard.Id), row)
		}
		if h.kept != nil {
			t.node.world.kept.check(t.node, h.kept)
		}
		for _, id := range h.deletedRows {
			t.node.noteRow(id, nil)
		}
		for _, visible := range t.node.visibleEffects(h) {
			t.node.world.checker.committed(t.node, &visible)
		}
		for _, row := range h.rows {
			hasData := row.State == localpb.ReplicaState_REPLICA_STATE_RUNNING || (row.Shard.Parent != 0 && row.Space != 0)
			if hasData && !t.node.rowsInDoubt {
				t.node.checkInstalled(row)
			}
		}
		if h.kept != nil {
			t.node.retire(h.kept.Space)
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

type tappedBatch struct {
	engine.Batch
	touched []touched
	rows    []*localpb.Replica // the replicas' metadata records that the batch writes
	// deletedRows lists the shards that the batch removes from the store's list of its replicas.
	deletedRows []ident.ShardID
	kept        *localpb.Kept
	// A batch that deletes undo records is the last part of a staged commit, or else a part of its rollback.
	endsStaging, deletesUndo bool
}

// dataPrefix is the prefix of user keys in the engine.
const dataPrefix = 'd'

// isTapped reports whether the checker learns of this key's writes by inspecting the engine's batches. That holds for
// all user keys except collections, whose writes are observed in the state machine instead.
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
	b.recordStaging(s, key)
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
	b.endsStaging, b.deletesUndo = false, false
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

// load reads a replica's applied state and Raft configuration from its space in the engine.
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
			continue // none of the store's replicas uses this space
		}
		n.spaces[uint32(s)] = &progress{
			shard: id, sequence: state.Sequence, index: state.Applied.Index, conf: conf, stage: state.MajoritySync, generation: state.Generation,
		}
		n.world.checker.checkState(n, id, state)
	}
	n.synced() // a start syncs its boot record
}

// reached returns how far the simulated store has applied a shard's log.
func (n *node) reached(id ident.ShardID) *progress {
	for _, p := range n.spaces {
		if p.shard == id {
			return p
		}
	}
	return &progress{}
}

// respondsFrom returns how far the store has applied a shard's log. The checker calls it when the store sends a
// response.
//
// A move or a split may have discarded the replica while the response was waiting for a sync. The result is then the
// discarded replica's last position.
func (n *node) respondsFrom(id ident.ShardID) *progress {
	p := n.reached(id)
	if last := n.discarded[id]; p.index == 0 && last != nil {
		return last
	}
	return p
}
