package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestMakingRoomDeletesOnlyACoveredCopyAndUndoesNoLaterSeal(t *testing.T) {
	for name, c := range map[string]struct {
		attempt, lacking uint64
		state            pdpb.ReplicaState
		kept             int
	}{
		"covered":                 {1, 0, pdpb.ReplicaState_REPLICA_STATE_WAITING, 0},
		"the others lack a write": {1, 1, pdpb.ReplicaState_REPLICA_STATE_WAITING, 1},
		"from before a recovery":  {0, 0, pdpb.ReplicaState_REPLICA_STATE_SEALED, 0},
	} {
		x := newTxnRig(t)
		x.must(putCall("key", "value"))
		record := promised(1)
		record.Seal = &metapb.Seal{Attempt: c.attempt}
		x.Execute(&pdpb.Order{Shard: record, Step: &pdpb.Order_Seal{Seal: &pdpb.Seal{Generation: 1, Attempt: 1}}})
		x.settle()
		sealed := x.Report()[0]
		step := &pdpb.MakeRoom{Peer: sealed.Peer, HeldIndex: sealed.Applied - c.lacking}
		x.Execute(&pdpb.Order{Shard: record, Step: &pdpb.Order_MakeRoom{MakeRoom: step}})
		x.settle()
		r := x.Report()[0]
		if r.State != c.state || len(x.Kept.List()) != c.kept || (r.Peer == sealed.Peer) != (r.Sealed != nil) {
			t.Errorf("%s: the store reports %v, and keeps %v", name, r, x.Kept.List())
		}
	}
}
