package store

import "github.com/miruvor/miruvor/shard/command"

// majoritySync returns the stage that the replica has applied (R96). Any goroutine may call it.
//
// A stage is published before its entry is answered, and before the next entry is applied (L5). So a request that has seen
// the effect of a later entry also sees the stage.
func (h *replicaHandle) majoritySync() command.MajoritySync {
	return command.MajoritySync(h.majority.Load())
}

func (rh *replicaHost) MajoritySync() command.MajoritySync { return rh.replica.majoritySync() }

func (rh *replicaHost) Applied() uint64 { return rh.replica.appliedIndex.Load() }

func (rh *replicaHost) Settled() uint64 { return rh.replica.raft.SyncLag().Synced() }
