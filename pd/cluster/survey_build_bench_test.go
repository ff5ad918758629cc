package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// BenchmarkSurvey copies 1,000 stores and 10,000 shards.
func BenchmarkSurvey(b *testing.B) {
	now := time.Unix(1_000_000, 0)
	v, _ := bigView(b, now)
	b.ReportAllocs()
	for b.Loop() {
		if survey := v.Survey(now); !survey.Settled || survey.Shards[0].Leader == 0 {
			b.Fatal("not the snapshot of a running cluster")
		}
	}
}

// BenchmarkReport takes in one report of one store among 1,000 with 10,000
// shards, in which 3 of its 30 replicas have news, and answers it: all that is
// done once a second for each store.
func BenchmarkReport(b *testing.B) {
	now := time.Unix(1_000_000, 0)
	v, sessions := bigView(b, now)
	news := []*pdpb.ReplicaReport{}
	for _, r := range v.stores[500].replicas {
		if news = append(news, r); len(news) == 3 {
			break
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		if err := v.ApplyReport(sessions[500], &pdpb.StoreReport{Replicas: news}, now); err != nil {
			b.Fatal(err)
		}
		if v.NeedsCoordinator(sessions[500], now) || len(v.Instructions(sessions[500])) > 0 {
			b.Fatal("nothing is to be done")
		}
	}
}

// bigView is a cluster of 1,000 stores and 10,000 shards, all of which is well.
func bigView(b *testing.B, now time.Time) (*View, []Session) {
	b.Helper()
	v := New(0xc1, &pdpb.ClusterSettings{ReplicationFactor: 3}, 9, now)
	const stores, shards = 1000, 10_000
	reports := make([][]*pdpb.ReplicaReport, stores+1)
	for i := 1; i <= stores; i++ {
		v.ApplyStore(&metapb.Store{
			Id: uint64(i), State: metapb.StoreState_STORE_STATE_UP, Boot: 1, Nonce: 10, DirectoryId: "d", Labels: map[string]string{"zone": "a"},
		}, uint64(i))
	}
	for i := 1; i <= shards; i++ {
		record := &metapb.Shard{Id: uint64(i), Range: &metapb.HashRange{}, Version: 1, Generation: 1}
		var peers []*metapb.Peer
		for j := range 3 {
			on := ident.StoreID((i+j)%stores + 1)
			record.Stores = append(record.Stores, uint64(on))
			peers = append(peers, &metapb.Peer{Id: uint64(ident.NewPeerID(on, 1, uint64(i))), Store: uint64(on), Role: metapb.PeerRole_PEER_ROLE_VOTER})
		}
		v.ApplyShard(record, now)
		for _, p := range peers {
			reports[p.Store] = append(reports[p.Store], &pdpb.ReplicaReport{
				Shard: uint64(i), Peer: p.Id, State: pdpb.ReplicaState_REPLICA_STATE_RUNNING, Epoch: &metapb.Epoch{Generation: 1, Version: 1},
				Term: 1, Leader: peers[0].Id, Peers: peers, ConfIndex: 1,
			})
		}
	}
	v.SetBootstrapped()
	sessions := make([]Session, stores+1)
	for i := 1; i <= stores; i++ {
		session, err := v.Connect(&pdpb.RegisterRequest{Cluster: 0xc1, Store: uint64(i), DirectoryId: "d", Boot: 1, Nonce: 10})
		if err != nil {
			b.Fatal(err)
		}
		if err := v.ApplyReport(session, &pdpb.StoreReport{Full: true, Replicas: reports[i]}, now); err != nil {
			b.Fatal(err)
		}
		sessions[i] = session
	}
	return v, sessions
}
