package pd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Store 3 is unresponsive. A shard's leader reports its members, so a driver that took over
// after that leader died does not know them.
func TestAStoreThatAShardMayNeedIsNotRemoved(t *testing.T) {
	members := []cluster.PeerInfo{
		{ID: ident.NewPeerID(1, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: true},
		{ID: ident.NewPeerID(2, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: true},
		{ID: ident.NewPeerID(3, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER},
	}
	led := cluster.ShardInfo{ID: 7, Generation: 1, Hosts: []ident.StoreID{1, 2, 3}, Peers: members, Leader: members[0].ID}
	orphan, unknown := led, led
	orphan.Leader = 0
	unknown.Leader, unknown.Peers = 0, nil
	for name, test := range map[string]struct {
		shard    cluster.ShardInfo
		obstacle string
		refusal  string
	}{
		"the others go on":                   {led, "", ""},
		"no leader":                          {orphan, "", "shard 7 has no leader and may need"},
		"never had a leader":                 {unknown, "", "shard 7 has no leader and may need"},
		"it may only not have been told yet": {led, "not all have reported", "not all have reported"},
	} {
		c := &coordinator{placing: newPlacing()}
		c.placing.survey = cluster.NewSurvey(cluster.Survey{
			Obstacle: test.obstacle, Settled: test.obstacle == "",
			Stores: []cluster.StoreInfo{{ID: 1}, {ID: 2}, {ID: 3, State: metapb.StoreState_STORE_STATE_DOWN}},
			Shards: []cluster.ShardInfo{test.shard},
		})
		_, _, err := c.remove(c.placing.survey.Store(3))
		if (err == nil) != (test.refusal == "") || (err != nil && !strings.Contains(err.Error(), test.refusal)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The response to the removal is lost, so the survey still shows the old state.
func TestARemovedStoreStaysRemoved(t *testing.T) {
	c := &coordinator{placing: newPlacing()}
	c.placing.survey = cluster.NewSurvey(cluster.Survey{Settled: true, Stores: []cluster.StoreInfo{{ID: 1}}})
	_, drain, err := c.drain([]ident.StoreID{1}, false)
	if err != nil {
		t.Fatal(err)
	}
	_, undrain := undrain([]ident.StoreID{1}, false)
	for name, change := range map[string]func(*metapb.Store) error{"drained": drain, "drained no more": undrain} {
		s := &metapb.Store{Id: 1, State: metapb.StoreState_STORE_STATE_REMOVED}
		if err := change(s); err == nil || s.State != metapb.StoreState_STORE_STATE_REMOVED {
			t.Errorf("%s, it is %v: %v", name, s.State, err)
		}
	}
}

func TestRemovedLabelsDoNotCountTowardTheLimit(t *testing.T) {
	s := &metapb.Store{Id: 1, Labels: map[string]string{"zone": "a"}}
	for i := range 2 * maxLabels {
		name := fmt.Sprintf("label-%d", i)
		for _, value := range []string{"x", ""} {
			notes, change := relabel(&cluster.StoreInfo{ID: 1}, newPlacing().rules, map[string]string{name: value, "zone": ""})
			if err := change(s); err != nil {
				t.Fatal(err)
			}
			if len(notes) != 2 || !strings.Contains(notes[0], name) || notes[1] != "store 1 has no label zone now" {
				t.Fatalf("it says %q", notes)
			}
		}
	}
	if zone, kept := s.GivenLabels["zone"]; !kept || zone != "" || len(s.GivenLabels) != 1 {
		t.Errorf("given are %v", s.GivenLabels)
	}
}

// Store 4 is removed, added and removed again while the removal of store 5 is pending. The
// instructions for store 4 in between need a new fence.
func TestASecondRemovalGetsANewFence(t *testing.T) {
	c := &coordinator{term: &term{view: cluster.New(1, nil, 9, time.Now())}, placing: newPlacing()}
	fence := func(hosts ...ident.StoreID) uint64 {
		t.Helper()
		leader := ident.NewPeerID(1, 1, 1)
		c.placing.survey = cluster.NewSurvey(cluster.Survey{Shards: []cluster.ShardInfo{{
			ID: 7, Generation: 1, Leader: leader, Hosts: hosts, Peers: []cluster.PeerInfo{{ID: leader, Role: metapb.PeerRole_PEER_ROLE_VOTER}},
		}}})
		instructions := map[ident.StoreID][]*pdpb.Order{}
		if err := c.advanceRemovals(t.Context(), instructions); err != nil || len(instructions[1]) != 1 {
			t.Fatal(instructions, err)
		}
		return instructions[1][0].GetRaiseFence().Fence.Number
	}
	first := fence(1, 4, 5)
	if again := fence(1, 5); again != first {
		t.Errorf("store 5 waits behind the fence %d, and now behind %d", first, again)
	}
	if again := fence(1, 4, 5); again <= first {
		t.Errorf("store 4 leaves again behind the fence %d", again)
	}
}
