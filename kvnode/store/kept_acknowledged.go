package store

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// A leader tells its followers up to which log index it has synced. workerAcknowledgements saves that index for each
// follower of one worker (R64).
//
// The index matters if the follower misses a recovery, and holds entries that the new generation lacks. The store
// must then decide whether it may delete the follower's data:
//
//   - Entries up to the index were synced by the old leader, so they may be acknowledged writes. The data must be
//     kept.
//   - Later entries were probably never synced by the old leader, and so never acknowledged to a client.
type workerAcknowledgements struct {
	feature
	unrecorded map[ident.ShardID]*localpb.Acknowledged
}

// note checks whether the leader has announced a higher synced log index to this follower. If so, a later tick saves
// that index to disk. The worker calls this method after each message that the replica has accepted.
func (wa *workerAcknowledgements) note(h *replicaHandle) {
	index, risen := h.raft.SyncLag().TakeLeaderSynced()
	if !risen {
		return
	}
	if wa.unrecorded == nil {
		wa.unrecorded = map[ident.ShardID]*localpb.Acknowledged{}
	}
	wa.unrecorded[h.shard] = &localpb.Acknowledged{Generation: h.raft.Identity().Generation, Index: index}
}

// tick periodically saves, for each shard, the log index that the leader has announced as synced. All changed indexes
// are written in one batch, which the engine's next sync makes durable.
func (wa *workerAcknowledgements) tick() {
	if len(wa.unrecorded) == 0 || wa.worker.ticks%acknowledgedEveryTicks != 0 {
		return
	}
	due := wa.unrecorded
	wa.unrecorded = nil
	wa.store.recorder.records.post(record{write: func(_ *recorder, b engine.Batch) {
		for _, id := range slices.Sorted(maps.Keys(due)) {
			localspace.PutAcknowledged(b, id, due[id])
		}
	}})
}
