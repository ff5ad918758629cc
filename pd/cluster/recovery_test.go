package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAForcedRecoveryNeverStartsFromAnUnreadableState(t *testing.T) {
	unreadable := func(store int) *pdpb.ReplicaReport {
		r := told(store, 0, 0)
		r.Sealed.Suspect = "its applied state is unreadable"
		return r
	}
	w := sealedWorld(t, unreadable(1), unreadable(2), unreadable(3))
	w.wants(w.Recovery(1, nil, w.now).Obstacle, "no store that answers has any state of the shard")

	newer := unreadable(1)
	newer.Epoch.Generation++
	w = sealedWorld(t, newer, told(2, 50, 1), told(3, 40, 1))
	w.wants(w.choose(w.shards[1], w.now).formation == nil, true)
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	w.pass(w.timing.Grace)
	w.wants(w.choose(w.shards[1], w.now).formation.GetBaseIndex(), uint64(50))
}
