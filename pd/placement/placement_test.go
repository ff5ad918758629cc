package placement

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// five stores in three zones; shard 1 of 10 GiB stands on the first.
func fiveStores() cluster.Survey {
	survey := cluster.Survey{Settled: true}
	for i, zone := range []string{"a", "a", "b", "b", "c"} {
		survey.Stores = append(survey.Stores, cluster.StoreInfo{
			ID: ident.StoreID(i + 1), State: metapb.StoreState_STORE_STATE_UP, Weight: 1,
			Labels: map[string]string{"zone": zone}, CapacityBytes: 100 << 30, AvailableBytes: 50 << 30,
		})
	}
	name := ident.NewPeerID(1, 1, 1)
	survey.Shards = []cluster.ShardInfo{{
		ID: 1, Generation: 1, Leader: name, Bytes: 10 << 30, Hosts: []ident.StoreID{1},
		Peers: []cluster.PeerInfo{{ID: name, Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: true, CaughtUp: true}},
	}}
	return survey
}

func TestEachFilterRejectsWithAReason(t *testing.T) {
	for _, c := range []struct {
		filter, why string
		spoil       func(pc *PlanContext, store *cluster.StoreInfo)
	}{
		{"state", "it is disconnected", func(_ *PlanContext, s *cluster.StoreInfo) { s.State = metapb.StoreState_STORE_STATE_DISCONNECTED }},
		{"state", "it is down", func(_ *PlanContext, s *cluster.StoreInfo) { s.State = metapb.StoreState_STORE_STATE_DOWN }},
		{"state", "it is being drained", func(_ *PlanContext, s *cluster.StoreInfo) { s.Draining = true }},
		{"state", "it may be stopping", func(_ *PlanContext, s *cluster.StoreInfo) { s.Absent = true }},
		{"holds", "it is still removing a former replica", func(pc *PlanContext, _ *cluster.StoreInfo) { pc.Shards[0].Hosts = []ident.StoreID{1, 2} }},
		{"link", "store 2 cannot reach store 1", func(pc *PlanContext, _ *cluster.StoreInfo) {
			pc.BrokenLinks = cluster.BrokenLinks{{From: 2, To: 1}: {}}
		}},
		{"steady", "it reconnected or was unresponsive several times", func(_ *PlanContext, s *cluster.StoreInfo) { s.Conditions |= fitness.Unsteady }},
		{"reach", "timed out 3 times in a row", func(pc *PlanContext, _ *cluster.StoreInfo) { pc.Accounts[1].Misses, pc.Accounts[1].Shunned = 3, true }},
		{"slow", "its writes take far longer", func(_ *PlanContext, s *cluster.StoreInfo) { s.Conditions |= fitness.SlowerThanOthers }},
		{"weight", "its weight is 0", func(_ *PlanContext, s *cluster.StoreInfo) { s.Weight = 0 }},
		{"replicas", "it has 256 replicas, and placement.store-replicas is 256", func(_ *PlanContext, s *cluster.StoreInfo) { s.Replicas = 256 }},
		{"replicas", "it has 16 replicas and takes at most 16 (miruvor-kvnode --max-replicas)", func(_ *PlanContext, s *cluster.StoreInfo) {
			s.Replicas, s.MaxReplicas = 16, 16
		}},
		{"disk", "its disk of 100 GiB would be 90 % full, the stop is at 85 %", func(_ *PlanContext, s *cluster.StoreInfo) { s.AvailableBytes = 20 << 30 }},
		{"disk", "would be 90 % full", func(pc *PlanContext, _ *cluster.StoreInfo) { pc.Accounts[1].IncomingBytes = 30 << 30 }},
		{"limit", "it is receiving 2 snapshots, at most 2 for this purpose", func(pc *PlanContext, _ *cluster.StoreInfo) { pc.Accounts[1].Incoming = 2 }},
		{"isolation", "it shares zone=a with store 1", func(pc *PlanContext, _ *cluster.StoreInfo) { pc.topology.level, pc.Rules.Isolation = 0, "zone" }},
		{"", "", func(*PlanContext, *cluster.StoreInfo) {}},
	} {
		survey := fiveStores()
		pc := NewPlanContext(cluster.NewSurvey(survey), Rules{}.WithDefaults())
		c.spoil(pc, &pc.Stores[1])
		q := &Question{Shard: &pc.Shards[0], Staying: []ident.StoreID{1}}
		v := pc.HostVerdict(q, 1)
		if v.Filter != c.filter || !strings.Contains(v.Why, c.why) {
			t.Errorf("want %q by %q, got %q by %q", c.why, c.filter, v.Why, v.Filter)
		}
		if pc.Admits(q, 1) != (c.filter == "") {
			t.Errorf("%q: the verdict and Admits differ", c.why)
		}
	}
}

func TestUrgentPlacementsMayUseTheWholeLimit(t *testing.T) {
	pc := NewPlanContext(cluster.NewSurvey(fiveStores()), Rules{}.WithDefaults())
	pc.Accounts[1].Incoming = 3
	for _, urgent := range []bool{true, false} {
		if got := pc.Admits(&Question{Shard: &pc.Shards[0], Urgent: urgent}, 1); got != urgent {
			t.Errorf("urgent %v: %v", urgent, got)
		}
	}
}

func TestTheBestHostIsMostIsolatedAndLeastLoaded(t *testing.T) {
	pc := NewPlanContext(cluster.NewSurvey(fiveStores()), Rules{}.WithDefaults())
	q := &Question{Shard: &pc.Shards[0], Staying: []ident.StoreID{1}}
	pc.Accounts[2].Replicas, pc.Accounts[4].Replicas = 2, 1
	if on, _ := pc.Host(q); on != 4 {
		t.Errorf("chose store %v, not 4, the lightest in another zone", on)
	}
	q.Staying, pc.Shards[0].Hosts = []ident.StoreID{1, 4}, []ident.StoreID{1, 4}
	if on, _ := pc.Host(q); on != 5 {
		t.Errorf("beside zones a and b chose store %v, not 5", on)
	}
	pc.Stores[4].Draining = true
	if on, _ := pc.Host(q); on != 2 {
		t.Errorf("with zone c gone chose store %v, not the lightest, 2", on)
	}
	pc.topology.level = 0
	if on, ok := pc.Host(q); ok {
		t.Errorf("chose store %v against the isolation level", on)
	}
}

func TestTheReplicaTargetIsOddUnlessConfigured(t *testing.T) {
	for _, c := range []struct{ replicas, stores, want int }{
		{3, 0, 1}, {3, 1, 1}, {3, 2, 1}, {3, 3, 3}, {3, 9, 3}, {5, 4, 3}, {5, 5, 5}, {2, 2, 2}, {4, 3, 3}, {4, 4, 4},
	} {
		if got := (Rules{Replicas: c.replicas}).Wanted(c.stores); got != c.want {
			t.Errorf("%d replicas on %d stores: %d, not %d", c.replicas, c.stores, got, c.want)
		}
	}
	survey := cluster.NewSurvey(fiveStores())
	for level, want := range map[string]int{"": 5, "zone": 3} {
		if got := NewPlanContext(survey, Rules{Replicas: 5, Isolation: level}.WithDefaults()).Wanted(); got != want {
			t.Errorf("level %q: %d voters, not %d", level, got, want)
		}
	}
}

func TestInvalidRulesAreRefused(t *testing.T) {
	if err := (Rules{}).WithDefaults().Validate(); err != nil {
		t.Error(err)
	}
	for want, spoil := range map[string]func(*Rules){
		"replicas 8":         func(r *Rules) { r.Replicas = 8 },
		`isolation "street"`: func(r *Rules) { r.Isolation = "street" },
		"disk stop 1.5":      func(r *Rules) { r.DiskStop = 1.5 },
		"limit -1":           func(r *Rules) { r.Operations = -1 },
		"replica.dead-after": func(r *Rules) { r.DeadAfter = 1 },
		"hot share":          func(r *Rules) { r.HotShare = 1 },
	} {
		r := Rules{}.WithDefaults()
		spoil(&r)
		if err := r.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want a refusal of %q, got %v", want, err)
		}
	}
}
