package adminview

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// shardOn returns a shard whose first store leads.
func shardOn(stores ...uint64) *pdpb.ShardStatus {
	s := &pdpb.ShardStatus{Route: &pdpb.Route{Leader: 100 + stores[0]}}
	for _, store := range stores {
		s.Route.Peers = append(s.Route.Peers, &metapb.Peer{Id: 100 + store, Store: store, Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	return s
}

func without(stores ...uint64) *pdpb.ClusterStatusResponse {
	status := &pdpb.ClusterStatusResponse{}
	for _, store := range stores {
		status.Details = append(status.Details, &pdpb.Finding{Kind: pdpb.FindingStoreMissing, Store: store, Todo: "start it"})
	}
	return status
}

func TestAMissingStoreIsExplainedByTheShardsThatItHosts(t *testing.T) {
	shards := []*pdpb.ShardStatus{shardOn(1, 2, 3), shardOn(1, 3, 4), shardOn(4, 5, 6, 7, 8)}
	for _, c := range []struct {
		missing []uint64
		want    string
	}{
		{[]uint64{9}, "Clients are not affected: the store has no replicas."},
		{[]uint64{8}, "Reads and writes continue, with fewer replicas in 1 of 3 shards."},
		{[]uint64{3}, "Reads and writes continue. 2 of 3 shards would stop if one more of their stores failed."},
		{[]uint64{1}, "Requests for the keys of 2 of 3 shards wait for an election, and routers retry them."},
		{[]uint64{2, 3}, "Reads and writes fail for the keys of 1 of 3 shards."},
		{[]uint64{8, 2, 3}, "Reads and writes continue, with fewer replicas in 1 of 3 shards."},
	} {
		status := without(c.missing...)
		if got := ImpactOf(status, shards).Explain(HealthOf(status).Findings)[0].Clients; got != c.want {
			t.Errorf("without stores %v: %q, want %q", c.missing, got, c.want)
		}
	}
}

func TestALearnerIsNoPartOfAMajority(t *testing.T) {
	s := shardOn(1, 2, 3, 4, 5)
	s.Route.Peers[3].Role = metapb.PeerRole_PEER_ROLE_LEARNER
	s.Route.Peers[4].Role = metapb.PeerRole_PEER_ROLE_LEARNER
	if got := ImpactOf(without(2, 3), nil).Condition(s); got != Down {
		t.Errorf("one of three voters and two learners: %s", got)
	}
	if got := ImpactOf(without(4), nil).Condition(s); got != Whole {
		t.Errorf("without a learner: %s", got)
	}
}

func TestIssuesThatRequireActionComeFirst(t *testing.T) {
	var got []string
	for _, e := range (Impact{}).Explain([]Issue{{What: "d"}, {What: "c", Outage: true}, {What: "b", Todo: "x"}, {What: "a", Todo: "x", Outage: true}}) {
		got = append(got, e.What)
	}
	if !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("order %v", got)
	}
}

func TestAClusterThatRefusesWritesDoesNotClaimToServeThem(t *testing.T) {
	for mode, want := range map[string]string{
		pdpb.ModeReadWrite: "Reads and writes are served for all keys.",
		pdpb.ModeReadOnly:  "Reads are served for all keys. All writes are refused.",
		pdpb.ModeStandby:   "Reads are served for all keys. All writes are refused.",
	} {
		if got := ImpactOf(&pdpb.ClusterStatusResponse{Mode: mode}, []*pdpb.ShardStatus{shardOn(1)}).Clients(); got != want {
			t.Errorf("%s: %q, want %q", mode, got, want)
		}
	}
}
