package store

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// workerAcknowledgements records how far the leaders of a worker's replicas have synced (R64).
//
// A follower that has missed a recovery can have entries beyond the base of the new generation, for two reasons. The
// leader may have lost power before it synced and acknowledged those entries, or the leader's disk may have gone back
// to an older state. The log positions are the same in both cases, and only this record tells the cases apart.
type workerAcknowledgements struct {
	feature
	unrecorded map[ident.ShardID]*localpb.Acknowledged
}

// note remembers the synced index that a leader has announced. The worker calls it after each message that a
// replica has accepted.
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

// tick writes the synced indexes that leaders have announced since the last write, in one batch. The next sync of the
// engine makes the batch durable.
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
