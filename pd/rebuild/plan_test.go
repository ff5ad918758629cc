package rebuild_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/rebuild"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func voters(stores ...ident.StoreID) (peers []*metapb.Peer) {
	for _, s := range stores {
		peers = append(peers, &metapb.Peer{Id: uint64(ident.NewPeerID(s, 1, 1)), Store: uint64(s), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	return peers
}

// healthy is three stores that run one shard.
func healthy() rebuild.Input {
	in := rebuild.Input{Shards: []*metapb.Shard{{Id: 1, Generation: 1, Stores: []uint64{1, 2, 3}}}}
	for _, p := range voters(1, 2, 3) {
		in.Stores = append(in.Stores, &metapb.Store{Id: p.Store, DirectoryId: "d", Boot: 2, Nonce: 7})
		in.Offers = append(in.Offers, &rebuild.Offer{
			Identity: &pdpb.RegisterRequest{Store: p.Store, DirectoryId: "d", Boot: 2, Nonce: 7},
			Copy:     &pdpb.RecordsCopy{Term: 5, Version: 10},
			Replicas: []*pdpb.ReplicaReport{{Shard: 1, Peer: p.Id, Epoch: &metapb.Epoch{Generation: 1}, ConfIndex: 1, Peers: voters(1, 2, 3)}},
		})
	}
	return in
}

func TestAPlanRefusesWhatTheCopiesDoNotCover(t *testing.T) {
	for want, change := range map[string]func(*rebuild.Input){
		"add --dead 3 if":           func(in *rebuild.Input) { in.Offers = in.Offers[:2] },
		"store 3 runs":              func(in *rebuild.Input) { in.Dead = []uint64{3} },
		"has no store 9":            func(in *rebuild.Input) { in.Dead = []uint64{9} },
		"runs on an old copy":       func(in *rebuild.Input) { in.Offers[0].Identity.Boot = 1 },
		"another data directory":    func(in *rebuild.Input) { in.Offers[0].Identity.DirectoryId = "e" },
		"copies are out of date":    func(in *rebuild.Input) { in.Offers[1].Copy.Abandoned = true },
		"store 1 has a later state": func(in *rebuild.Input) { in.Offers[0].Replicas[0].Epoch.Generation = 2 },
		"store 2 has a later state": func(in *rebuild.Input) { in.Offers[1].Replicas[0].Sealed = &pdpb.SealReport{Attempt: 1} },
		"later state of shard 8":    func(in *rebuild.Input) { in.Offers[2].Replicas[0].Shard = 8 },
	} {
		in := healthy()
		change(&in)
		if got := rebuild.Make(in).Obstacles; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("obstacles %q, want %q", got, want)
		}
	}
}

func TestAPlanHasTheStoresBootsAndTermsThatCameAfterTheCopy(t *testing.T) {
	in := healthy()
	in.Offers[0].Identity.Boot = 3
	in.Offers = append(in.Offers, &rebuild.Offer{Identity: &pdpb.RegisterRequest{Store: 4, DirectoryId: "new", Boot: 1}, SeenTerm: 1 << 40})
	p := rebuild.Make(in)
	if len(p.Obstacles) > 0 || p.Stores[0].Boot != 3 || len(p.Stores) != 4 || p.TermBase <= 1<<40 || in.Stores[0].Boot != 2 {
		t.Errorf("plan %+v", p)
	}
}

func TestAPlanKeepsTheMemberThatADeadLeaderAdded(t *testing.T) {
	in := healthy()
	in.Stores = append(in.Stores, &metapb.Store{Id: 4})
	in.Offers, in.Dead = in.Offers[:2], []uint64{3, 4}
	r := in.Offers[1].Replicas[0]
	r.ConfIndex, r.Peers = 9, voters(1, 2, 3, 4)
	p := rebuild.Make(in)
	if len(p.Obstacles) > 0 || !slices.Contains(p.Shards[0].Stores, 4) || p.Stores[2].State != metapb.StoreState_STORE_STATE_REMOVED {
		t.Errorf("plan %+v", p)
	}
}

func TestAPlanKeepsTheEndThatADeadLeaderProposed(t *testing.T) {
	in := healthy()
	in.Offers, in.Dead = in.Offers[:2], []uint64{3}
	parent, offer := in.Shards[0], in.Offers[0]
	parent.Split = &metapb.Split{State: metapb.SplitState_SPLIT_STATE_BUILDING, Children: []*metapb.SplitChild{{Shard: 2}, {Shard: 3}}}
	for _, c := range parent.Split.Children {
		proof := &pdpb.EndProof{Parent: 1, Generation: 1, Child: c.Shard}
		in.Shards = append(in.Shards, parent.PlannedChild(c))
		offer.Replicas[0].End = proof
		offer.Replicas = append(offer.Replicas, &pdpb.ReplicaReport{Shard: c.Shard, Epoch: &metapb.Epoch{Generation: 2}, End: proof, Peers: voters(1, 2, 3)})
	}
	p := rebuild.Make(in)
	if split := p.Shards[0].Split; len(p.Obstacles) > 0 || split.State != metapb.SplitState_SPLIT_STATE_READY || len(split.Children[1].Members) != 3 {
		t.Errorf("plan %+v", p)
	}
}
