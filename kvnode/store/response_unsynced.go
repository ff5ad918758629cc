package store

import (
	"hash/crc32"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// unsyncedWrites tracks which writes of one applier may not be synced yet. A read can thus wait for just the sync
// that covers its own keys.
//
// The applier numbers its batches from 1. Each write stores its batch's number in two slots of a hash table: one for
// the key, and one for the whole space. A read first reads its data, and then looks up its slots. It responds once
// the batches in those slots are synced. A hash collision only causes a needless wait.
//
// Invariants:
//
//   - A slot is set before its batch is committed. So a read that has seen a write also finds that write's batch
//     number, or a later one.
//   - Slots are set under every sync policy, because the policy can change while a batch is being filled.
//   - Every write to a collection updates the record of the collection's key. So that key's slot covers the whole
//     collection.
type unsyncedWrites struct {
	slots [unsyncedSlots]atomic.Uint64
	// latest is the number of the applier's newest write batch. That batch may not be committed to the engine yet.
	latest atomic.Uint64
	// committed is the number of the last batch that was committed to the engine, and "synced" that of the last
	// durable batch.
	committed, synced atomic.Uint64

	// tracked wraps the applier's current write batch, to note each write as unsynced. The applier owns it, and
	// reuses it for each batch.
	tracked trackedBatch
}

// track wraps the applier's open batch, so that each write to the batch is also noted as unsynced.
func (u *unsyncedWrites) track(open engine.Batch) engine.Batch {
	u.tracked = trackedBatch{Batch: open, writes: u, number: u.committed.Load() + 1}
	u.latest.Store(u.tracked.number)
	return &u.tracked
}

// trackAll notes every key as written by the open batch. A staged commit needs that, because all its writes depend on
// its last batch.
func (u *unsyncedWrites) trackAll() {
	number := u.committed.Load() + 1
	u.latest.Store(number)
	for i := range u.slots {
		u.slots[i].Store(number)
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot returns a key's entry in the hash table. The entry says which batch last wrote the key. A nil key selects the
// entry for the space as a whole. The hash has no random seed, so that simulated runs are reproducible.
func (u *unsyncedWrites) slot(space engine.Space, key []byte) *atomic.Uint64 {
	return &u.slots[crc32.Update(uint32(space), castagnoli, key)%unsyncedSlots]
}

// trackedBatch wraps an engine batch, and marks each written key as unsynced. A later read of the key can thus tell
// whether it must wait for a sync.
type trackedBatch struct {
	engine.Batch
	writes *unsyncedWrites
	number uint64
	// lastSpace is the space of the previous write. It avoids marking the same space as unsynced for every write.
	// Zero means that there was no write yet, since state machines never write to space 0 (engine.Local).
	lastSpace engine.Space
}

// Put adds a write to the batch, and notes the key as unsynced.
func (b *trackedBatch) Put(space engine.Space, key, value []byte) {
	b.note(space, key)
	b.Batch.Put(space, key, value)
}

// Delete adds a deletion to the batch, and notes the key as unsynced.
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

// syncPoint identifies the write batch that must be durable before a response is sent. The zero value stands for all
// committed batches of all appliers, and always makes the response wait for the next sync.
type syncPoint struct {
	of    *unsyncedWrites
	batch uint64
}

func (p syncPoint) reached() bool { return p.of != nil && p.batch <= p.of.synced.Load() }

// syncPoint returns the newest write batch that the response may depend on, and that must therefore be synced first.
// The request must have finished reading.
func (r *Request) syncPoint() syncPoint {
	u := &r.store.workerOf(r.shard()).applier.unsynced
	switch {
	case r.readsSnapshot(): // the response that handed out the pin has waited
		return syncPoint{u, 0}
	case r.merged != nil:
		return syncPointOfAll(r.store.appliers)
	case !r.isRead() || r.read.View == nil || r.pin != nil:
		return syncPoint{u, u.latest.Load()}
	}
	space, get, fetch := r.read.View.Space(), r.Call.GetGet(), r.Call.GetFetch()
	switch {
	case r.sawExpired || (get == nil && fetch == nil):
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

// syncPointOfAll returns what must be synced before the store answers a read of many shards. If any applier has
// unsynced writes, the result is the zero syncPoint, which waits for the next sync.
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
