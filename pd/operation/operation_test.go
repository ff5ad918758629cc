package operation

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestAnElectionDoesNotRepeatTheTransferToASender(t *testing.T) {
	scene := cluster.Survey{Shards: []cluster.ShardInfo{{ID: 1}}}
	for id := range ident.StoreID(4) {
		scene.Stores = append(scene.Stores, cluster.StoreInfo{ID: id + 1, State: metapb.StoreState_STORE_STATE_UP})
	}
	survey := cluster.NewSurvey(scene)
	sh := survey.Shard(1)
	for id := range ident.StoreID(3) {
		sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: ident.NewPeerID(id+1, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: id < 2, CaughtUp: id < 2})
	}
	sh.Leader = sh.Peer(1).ID
	op, err := New(survey, sh, Of(sh).Without(3).With(4), "repair", "store 3 is lost")
	if err != nil {
		t.Fatal(err)
	}
	op.SendFrom(2)
	wantStep := func(want int) {
		t.Helper()
		outcome, reason := op.advance(survey, sh)
		if at, step, _ := op.Step(); outcome != running || at != want {
			t.Errorf("with the leader %v, the operation is at %q, and has ended because of %q", sh.Leader, step, reason)
		}
	}
	wantStep(1)
	sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: ident.NewPeerID(4, 1, 1), Role: metapb.PeerRole_PEER_ROLE_LEARNER, Live: true})
	for _, sh.Leader = range []ident.PeerID{sh.Peer(2).ID, 0, sh.Peer(1).ID} {
		wantStep(2)
	}
}
