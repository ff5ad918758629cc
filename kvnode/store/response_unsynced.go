package store

import (
	"hash/crc32"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// unsyncedWrites knows which writes of one applier may not be synced yet, so that a read waits only for
// the sync of the keys that it has read.
//
// The applier numbers its batches from 1. For each write, it stores the number of the open batch in two
// slots of a hash table: that of the key, and that of the whole space. A read looks at the slots after it
// has read. Keys that share a slot only cause a needless wait.
//
// Invariants:
//
//   - A slot is set before its batch is committed, so it covers all that a read can have seen.
//   - Slots are set under every policy, because the policy can change while a batch is open.
//   - A write to a collection also writes its head, so the slot of a key covers its nodes.
type unsyncedWrites struct {
	slots [unsyncedSlots]atomic.Uint64
	// latest is the number of the last batch that has a write. That batch may not be committed yet.
	latest atomic.Uint64
	// committed is the number of the last batch that was committed to the engine. The field synced is the number of
	// the last durable batch.
	committed, synced atomic.Uint64

	tracked trackedBatch // owned by the applier
}

// track wraps the applier's open batch, so that each write to the batch is also noted as unsynced.
func (u *unsyncedWrites) track(open engine.Batch) engine.Batch {
	u.tracked = trackedBatch{Batch: open, writes: u, number: u.committed.Load() + 1}
	u.latest.Store(u.tracked.number)
	return &u.tracked
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot returns the slot of a user's key, or that of the whole space for a nil key. The hash has no
// random seed, so that simulated runs repeat.
func (u *unsyncedWrites) slot(space engine.Space, key []byte) *atomic.Uint64 {
	return &u.slots[crc32.Update(uint32(space), castagnoli, key)%unsyncedSlots]
}

// trackedBatch is a batch that notes each of its writes in the hash table of unsyncedWrites.
type trackedBatch struct {
	engine.Batch
	writes *unsyncedWrites
	number uint64
	// lastSpace is the space of the previous write. Its zero value is engine.Local, to which no state machine
	// writes.
	lastSpace engine.Space
}

// Put implements engine.Batch.
func (b *trackedBatch) Put(space engine.Space, key, value []byte) {
	b.note(space, key)
	b.Batch.Put(space, key, value)
}

// Delete implements engine.Batch.
func (b *trackedBatch) Delete(space engine.Space, key []byte) {
	b.note(space, key)
	b.Batch.Delete(space, key)
}

func (b *trackedBatch) note(space engine.Space, key []byte) {
	if space != b.lastSpace {
		b.lastSpace = space
		b.writes.slot(space, nil).Store(b.number)
	}
	if keys.Prefix(key[0]) == keys.Data {
		b.writes.slot(space, keys.UserKey(key)).Store(b.number)
	}
}

// syncPoint names the batch of an applier that must be durable before a response is sent. The zero syncPoint
// stands for all committed batches, so its response always waits for the next sync.
type syncPoint struct {
	of    *unsyncedWrites
	batch uint64
}

func (p syncPoint) reached() bool { return p.of != nil && p.batch <= p.of.synced.Load() }

// syncPoint returns the last batch on which the response to a request can depend. The request must have
// finished reading.
func (r *Request) syncPoint() syncPoint {
	u := &r.store.workerOf(r.shard()).applier.unsynced
	switch {
	case r.merged != nil:
		return syncPointOfAll(r.store.appliers)
	case !r.isRead() || r.read.View == nil || r.pin != nil:
		return syncPoint{u, u.latest.Load()}
	}
	space, get, fetch := r.read.View.Space(), r.Call.GetGet(), r.Call.GetFetch()
	switch {
	case r.sawExpired || get == nil && fetch == nil:
		return syncPoint{u, u.slot(space, nil).Load()}
	case get != nil:
		return syncPoint{u, u.slot(space, get.Key).Load()}
	}
	last := uint64(0)
	for _, key := range fetch.Keys {
		last = max(last, u.slot(space, key).Load())
	}
	return syncPoint{u, last}
}

// syncPointOfAll returns the syncPoint of a read whose shards belong to several appliers.
func syncPointOfAll(appliers []*applier) (p syncPoint) {
	for _, a := range appliers {
		p = syncPoint{&a.unsynced, a.unsynced.latest.Load()}
		if !p.reached() {
			return syncPoint{}
		}
	}
	return p
}

// committedBatches returns the number of each applier's last committed batch. A sync that begins now covers these
// batches.
func committedBatches(appliers []*applier) []uint64 {
	covered := make([]uint64, len(appliers))
	for i, a := range appliers {
		covered[i] = a.unsynced.committed.Load()
	}
	return covered
}

// markSynced records that a sync has covered the batch numbers which committedBatches returned. It never lowers a
// recorded number, because concurrent syncs end in any order.
func markSynced(appliers []*applier, covered []uint64) {
	for i, a := range appliers {
		for synced := a.unsynced.synced.Load(); synced < covered[i]; synced = a.unsynced.synced.Load() {
			a.unsynced.synced.CompareAndSwap(synced, covered[i])
		}
	}
}
