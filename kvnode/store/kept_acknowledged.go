package store

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// workerAcknowledgements saves, for each of a worker's followers, the log index up to which the leader has synced
// (R64).
//
// The index later helps to decide whether the follower's data may be deleted. A follower that has missed a recovery
// can hold entries that the new generation lacks. Only the index tells two cases apart:
//
//   - The old leader lost power before it synced the entries. No client got an acknowledgement, so deleting is safe.
//   - The old leader had synced the entries, but its disk lost them. They may be acknowledged writes.
type workerAcknowledgements struct {
	feature
	unrecorded map[ident.ShardID]*localpb.Acknowledged
}

// A leader tells its followers up to which log index it has synced. note picks up a newly announced index, which a
// later tick saves to disk. The worker calls note after each message that the replica has accepted.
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
