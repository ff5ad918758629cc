package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// withFormerMember returns a world in which shard 1 has removed the replica of store 4 at index 20. The function that
// it returns reports how far each of the three voters has synced.
func withFormerMember(t *testing.T) (w *world, sync func(durable ...uint64)) {
	w = newWorld(t)
	w.form()
	w.register(4, 1)
	w.connect(4, 1)
	record := w.shards[1].record
	w.ApplyShard(&metapb.Shard{Id: 1, Version: record.Version + 1, Generation: 1, Formation: record.Formation, Stores: []uint64{1, 2, 3, 4}}, w.now)
	former := running(1, 4, 0, 1)
	former.State, former.Applied = pdpb.ReplicaState_REPLICA_STATE_REMOVED, 20
	w.report(4, true, former)
	return w, func(durable ...uint64) {
		for i, index := range durable {
			r := running(1, i+1, 1, 1)
			r.ConfIndex, r.Durable, r.Departed = 20, index, []uint64{former.Peer}
			w.report(i+1, false, r)
		}
	}
}

func TestAFormerMemberGetsOneNewIDOnceMostVotersKnowOfItsRemoval(t *testing.T) {
	w, sync := withFormerMember(t)
	w.SetInstructions(map[ident.StoreID][]*pdpb.Order{4: {sealAlone(w.shards[1].record)}})
	sync(20, 19, 19)
	w.wants(w.Survey(w.now).Shard(1).Departed, []ident.PeerID{ident.PeerID(reserved(1, 4).Peer)})
	w.wants(len(w.Instructions(w.sessions[4])), 0)
	sync(20, 20, 19)
	w.wants(w.Instructions(w.sessions[4])[0].GetSeal() != nil, true)

	renewed := running(1, 4, 0, 1)
	renewed.Peer++
	renewed.State = pdpb.ReplicaState_REPLICA_STATE_JOINING
	w.report(4, false, renewed)
	w.wants(len(w.Instructions(w.sessions[4])), 0)
	w.wants(w.Survey(w.now).Shard(1).Waiting, []ident.PeerID{ident.PeerID(renewed.Peer)})
}

func TestAFormerMemberKeepsItsCopyWhileThatOfAVoterIsDamaged(t *testing.T) {
	w, sync := withFormerMember(t)
	sync(20, 20, 20)
	w.wants(w.MayLeave(1, 4, nil), nil)
	damaged := running(1, 3, 1, 1)
	damaged.ConfIndex, damaged.Durable, damaged.Suspended = 20, 20, "it differs"
	w.report(3, false, damaged)
	w.wants(w.MayLeave(1, 4, nil) != nil, true)
	w.Hangup(w.sessions[4])
	w.wants(w.MayLeave(1, 4, nil), nil)
}
