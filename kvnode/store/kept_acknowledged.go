package store

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// A leader's heartbeats announce up to which log index clients may have been answered. workerAcknowledgements saves
// that index for each replica of one worker, the leaders included (R64).
//
// The index matters if the replica misses a recovery, and holds entries that the new generation lacks:
//
//   - Entries up to the index may be acknowledged writes, so the store must keep the copy.
//   - Later entries were not acknowledged, unless that happened in the replica's last second.
type workerAcknowledgements struct {
	feature
	unrecorded map[ident.ShardID]*localpb.Acknowledged
}

// note checks whether the announced index has risen. If so, a later tick saves it. The worker calls note after each
// message that the replica has accepted, which on a leader includes the responses to its heartbeats.
func (wa *workerAcknowledgements) note(h *replicaHandle) {
	index, risen := h.raft.SyncLag().TakeAcknowledged()
	if !risen {
		return
	}
	if wa.unrecorded == nil {
		wa.unrecorded = map[ident.ShardID]*localpb.Acknowledged{}
	}
	wa.unrecorded[h.shard] = &localpb.Acknowledged{Generation: h.raft.Identity().Generation, Index: index}
}

// tick periodically writes all changed indexes in one batch, which the engine's next sync makes durable.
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
