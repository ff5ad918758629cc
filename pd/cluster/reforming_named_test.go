package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOnlyTheLatestGenerationSaysThatAStoreHadAState(t *testing.T) {
	naming := func(generation uint32, store uint64) sealReport {
		return sealReport{ReplicaReport: &pdpb.ReplicaReport{
			Epoch: &metapb.Epoch{Generation: generation}, Sealed: &pdpb.SealReport{}, Applied: 5, Peers: []*metapb.Peer{{Store: store}},
		}}
	}
	sealed := []sealReport{naming(1, 3), naming(2, 4)}
	if named(3, sealed) || !named(4, sealed) {
		t.Errorf("named by the earlier generation: %v; by the latest: %v", named(3, sealed), named(4, sealed))
	}
}
