package store

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// floorRetryMs is short, because a shard rises within a second once the cluster has reached the floor.
const floorRetryMs = 50

// belowFloor reports whether the replica's applied state is below [level.Oldest]. Any goroutine may call it.
//
// Such a shard has the data of an earlier release. It elects a leader, applies its log, takes part in recoveries, and
// proposes RaiseLevel (package upkeep). It serves nothing, and proposes no other command (L22). So the code behind
// checkFloor and waitsForFloor may rely on everything that the floor includes.
func (h *replicaHandle) belowFloor() bool { return h.level.load() < level.Oldest }

// checkFloor refuses every request for a shard below the floor. Routers retry BUSY at the same store.
//
// Call it after checkEpoch. A shard that has ended in a split never rises (S12), and must still name its children.
func (h *replicaHandle) checkFloor() *kvpb.ErrorDetail {
	if !h.belowFloor() {
		return nil
	}
	return h.ifLeading(busy(h.shard, floorRetryMs,
		"shard %v is at feature level %d, and serves once it has risen to level %d: if this lasts, see miructl cluster health",
		h.shard, h.level.load(), level.Oldest))
}

// waitsForFloor reports whether a replica below the floor ignores an instruction, which the placement driver repeats.
// The exceptions help the shard to get a working leader and a majority, without which it could not rise.
func waitsForFloor(instr *pdpb.Order) bool {
	switch instr.Step.(type) {
	case *pdpb.Order_Admit, *pdpb.Order_Transfer, *pdpb.Order_Suspend:
		return false
	}
	return true
}
