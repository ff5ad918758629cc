package operation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// shardOf makes a shard of a layout; dead stores have dead replicas.
func shardOf(layout string, dead ...ident.StoreID) *cluster.ShardInfo {
	l := parse(layout)
	sh := &cluster.ShardInfo{ID: 7, Generation: 1, Conf: 9, Bytes: 1 << 20}
	add := func(on ident.StoreID, role metapb.PeerRole) {
		name, live := ident.NewPeerID(on, 1, 1), but(dead...)(on)
		sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: name, Role: role, Live: live, CaughtUp: live})
		sh.Hosts = append(sh.Hosts, on)
		if on == l.Leader {
			sh.Leader = name
		}
	}
	for _, v := range l.Voters {
		add(v, metapb.PeerRole_PEER_ROLE_VOTER)
	}
	for _, n := range l.Learners {
		add(n, metapb.PeerRole_PEER_ROLE_LEARNER)
	}
	return sh
}

func stores(n int) *cluster.Survey {
	survey := cluster.Survey{At: time.Unix(1_000_000, 0), Settled: true}
	for i := range n {
		survey.Stores = append(survey.Stores, cluster.StoreInfo{ID: ident.StoreID(i + 1), State: metapb.StoreState_STORE_STATE_UP, Weight: 1})
	}
	return cluster.NewSurvey(survey)
}

// A step that was safe when planned may be unsafe when it runs.
func TestLeadershipGoesOnlyToAStoreThatReachesAMajority(t *testing.T) {
	survey, sh := stores(5), shardOf("1* 2 3 4 5")
	survey.BrokenLinks = cluster.BrokenLinks{{From: 2, To: 3}: {}, {From: 4, To: 2}: {}}
	if got := (TransferLeader{To: 2}).Blocker(survey, sh); got != "" {
		t.Errorf("with three of five: %q", got)
	}
	survey.BrokenLinks[cluster.Link{From: 2, To: 5}] = cluster.LinkFault{}
	if got := (TransferLeader{To: 2}).Blocker(survey, sh); got != "store 2 cannot reach store 3" {
		t.Errorf("with two of five: %q", got)
	}
}

func TestQuorumIsRecheckedBeforeAChangeIsSent(t *testing.T) {
	for _, c := range []struct {
		shard string
		dead  []ident.StoreID
		step  Change
		want  string
	}{
		{"1 2 3* 4 5", nil, Change{Remove: []ident.StoreID{5}}, ""},
		{"1 2 3* 4 5", []ident.StoreID{1, 2}, Change{Remove: []ident.StoreID{5}}, "only 2 of 4 voters would live"},
		{"1 2 3* 4 5", []ident.StoreID{1, 2}, Change{Remove: []ident.StoreID{1}}, ""},
		{"1 2 3* (4)", []ident.StoreID{1, 2}, Change{Promote: []ident.StoreID{4}, Remove: []ident.StoreID{1}}, "only 1 of 3 voters live"},
		{"1 2 3* (4)", []ident.StoreID{4}, Change{Promote: []ident.StoreID{4}, Remove: []ident.StoreID{1}}, "is not running"},
		{"1 2 3*", nil, Change{Promote: []ident.StoreID{4}}, "is not a member yet"},
		{"1 2 3*", nil, Change{Remove: []ident.StoreID{3}}, "is to be removed but still leads"},
	} {
		got := c.step.Blocker(stores(5), shardOf(c.shard, c.dead...))
		if got == "" != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%v on %s without %v: %q, want %q", c.step, c.shard, c.dead, got, c.want)
		}
	}
}

func TestVotersLeaveOneAtATime(t *testing.T) {
	for _, c := range []struct {
		shard string
		dead  []ident.StoreID
		step  Change
		want  []ident.StoreID
	}{
		{"1* (2) (3)", nil, Change{Promote: []ident.StoreID{2, 3}}, []ident.StoreID{2, 3}},
		{"1* 2 (3)", nil, Change{Promote: []ident.StoreID{2, 3}}, []ident.StoreID{3}},
		{"1* 2 3 4 5", []ident.StoreID{5}, Change{Remove: []ident.StoreID{4, 5}}, []ident.StoreID{5}},
		{"1* 2 3 (4) (5) (6)", nil, Change{Promote: []ident.StoreID{4, 5}, Remove: []ident.StoreID{2, 3, 6}}, []ident.StoreID{2, 4, 5, 6}},
	} {
		var got []ident.StoreID
		for _, change := range c.step.Act(shardOf(c.shard, c.dead...)).Instruction.GetChange().GetChanges() {
			got = append(got, ident.PeerID(change.Peer).Store())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v on %s changes the stores %v, not %v", c.step, c.shard, got, c.want)
		}
	}
}

func TestANewReplicaIsRecordedCreatedAndAdded(t *testing.T) {
	sh, step := shardOf("1* 2 3"), AddLearner{4}
	if act := step.Act(sh); act == nil || act.Host != 4 || act.Instruction != nil {
		t.Fatalf("first of all it is recorded, not %+v", act)
	}
	sh.Hosts = append(sh.Hosts, 4)
	if act := step.Act(sh); act != nil {
		t.Fatalf("before it has a name, %+v", act)
	}
	sh.Departed = []ident.PeerID{ident.NewPeerID(4, 1, 1)}
	if act := step.Act(sh); act == nil || act.To != 4 || act.Instruction.GetSeal() == nil {
		t.Fatalf("a removed replica is sealed for a new name, not %+v", act)
	}
	sh.Departed, sh.Waiting = nil, []ident.PeerID{ident.NewPeerID(4, 2, 1)}
	act := step.Act(sh)
	if act == nil || act.To != 1 || act.Instruction.GetChange().GetConfIndex() != 9 || act.Instruction.GetChange().Changes[0].Peer != uint64(sh.Waiting[0]) {
		t.Fatalf("then the leader takes it in, not %+v", act)
	}
	sh = shardOf("1* 2 3 (4)", 4)
	if step.Done(sh) || step.Act(sh) != nil {
		t.Error("done, or instructed again, while it catches up")
	}
	if sh = shardOf("1* 2 3 (4)"); !step.Done(sh) {
		t.Error("it has caught up and is not done")
	}
}

// The removal of the voter on store 4 was planned while it was one of four that were all well.
func TestARemovalIsGivenUpIfItsVoterIsNoLongerSurplus(t *testing.T) {
	for _, c := range []struct {
		by   string
		now  *cluster.ShardInfo
		want string
	}{
		{"repair", shardOf("1* 2 3 4"), ""},
		{"repair", shardOf("1* 2 3 4", 4), ""},
		{"repair", shardOf("1* 2 3 4", 3), "the voter on store 4 is in a better state than one that would stay"},
		{"repair", shardOf("1* 2 4"), "too few voters would be left"},
		{Admin, shardOf("1* 2 3 4", 3), ""},
	} {
		survey, controller := stores(4), NewController()
		op, err := New(survey, shardOf("1* 2 3 4"), parse("1 2 3"), c.by, "four are more than three")
		if err != nil {
			t.Fatal(err)
		}
		if err := controller.Take(op, survey.At); err != nil {
			t.Fatal(err)
		}
		survey.Shards = []cluster.ShardInfo{*c.now}
		acts, ended := controller.Advance(survey)
		got := ""
		for _, r := range ended {
			got = r.Reason
		}
		if got != c.want || len(acts)+len(ended) != 1 {
			t.Errorf("%s with %+v: %d actions, and the end %q; want %q", c.by, c.now.Peers, len(acts), got, c.want)
		}
	}
}

// Leadership leaves the transfer target, or returns to the outgoing store.
func TestAnUndoneStepIsRepeated(t *testing.T) {
	survey, from := stores(4), shardOf("1* 2 3")
	op, err := New(survey, from, parse("2 3 4"), "test", "why not")
	if err != nil {
		t.Fatal(err)
	}
	c := NewController()
	if err := c.Take(op, survey.At); err != nil {
		t.Fatal(err)
	}
	if err := c.Take(&Operation{Shard: 7}, survey.At); err == nil {
		t.Error("two operations for one shard")
	}
	step := func(layout string) string {
		survey.Shards = []cluster.ShardInfo{*shardOf(layout)}
		_, ended := c.Advance(survey)
		if len(ended) > 0 {
			return ended[0].Message()
		}
		_, step, _ := op.Step()
		return step.String()
	}
	for _, c := range [][2]string{
		{"1* 2 3", "add learner on store 4"},
		{"1* 2 3 (4)", "transfer the leadership to store 2"},
		{"1 2* 3 (4)", "replace store 1 by store 4"},
		{"1* 2 3 (4)", "transfer the leadership to store 2"},
		{"1 2 3* (4)", "replace store 1 by store 4"}, // any other will do
		{"2 3* 4", "done"},
	} {
		if got := step(c[0]); got != c[1] {
			t.Errorf("at %s: %s, not %s", c[0], got, c[1])
		}
	}
}

func TestAnOperationEndsWithAReason(t *testing.T) {
	begin := func() (*Controller, *cluster.Survey) {
		survey := stores(4)
		op, err := New(survey, shardOf("1* 2 3"), parse("1 2 4"), "test", "")
		if err != nil {
			t.Fatal(err)
		}
		survey.Shards = []cluster.ShardInfo{*shardOf("1* 2 3")}
		c := NewController()
		if err := c.Take(op, survey.At); err != nil {
			t.Fatal(err)
		}
		return c, survey
	}
	for want, happen := range map[string]func(*cluster.Survey){
		"timed out":               func(survey *cluster.Survey) { survey.At = survey.At.Add(time.Hour) },
		"the shard was recovered": func(survey *cluster.Survey) { survey.Shards[0].Generation = 2 },
		"store 4 is gone":         func(survey *cluster.Survey) { survey.Stores[3].State = metapb.StoreState_STORE_STATE_DOWN },
		"repair comes first":      func(survey *cluster.Survey) { survey.Stores[1].State = metapb.StoreState_STORE_STATE_DOWN },
		"store 4 is being drain":  func(survey *cluster.Survey) { survey.Stores[3].Draining = true },
		"it is being recovered":   func(survey *cluster.Survey) { survey.Shards[0].Blocked = "it is being recovered" },
	} {
		c, survey := begin()
		happen(survey)
		if _, ended := c.Advance(survey); len(ended) != 1 || !strings.Contains(ended[0].Message(), want) || len(c.Running()) > 0 || len(c.History()) != 1 {
			t.Fatalf("want it ended because %q, got %+v", want, ended)
		}
		label := "given up"
		if want == "timed out" {
			label = want
		}
		if got := c.History()[0].Outcome.String(); got != label {
			t.Errorf("%s: the metrics count it as %q, want %q", want, got, label)
		}
	}
	c, survey := begin()
	for range 600 { // slow, but it gets on: no timeout
		survey.At = survey.At.Add(time.Second)
		sh := shardOf("1* 2 3 (4)", 4)
		sh.Bytes = 1 << 30
		sh.Peers[3].ReceivedBytes = uint64(survey.At.Unix()-1_000_000) << 20
		survey.Shards[0] = *sh
		if _, ended := c.Advance(survey); len(ended) > 0 {
			t.Fatalf("ended: %s", ended[0].Message())
		}
	}
	if _, err := c.Cancel(1, "by a test", survey.At); err != nil || c.History()[0].Message() != "cancelled: by a test" {
		t.Errorf("%v, %v", err, c.History())
	}
	if _, err := c.Cancel(1, "again", survey.At); err == nil {
		t.Error("cancelled twice")
	}
}

func TestAMoveGoesOnAfterAFaultHasOutdatedItsTransfer(t *testing.T) {
	// Store 2 dies. It was the leader, or the target of the transfer.
	for _, planned := range []string{"1 2* 3", "1* 2 3"} {
		survey := stores(4)
		op, err := New(survey, shardOf(planned), parse("2 3 4"), "test", "why not")
		if err != nil {
			t.Fatal(err)
		}
		c := NewController()
		if err := c.Take(op, survey.At); err != nil {
			t.Fatal(err)
		}
		survey.Shards = []cluster.ShardInfo{*shardOf("1* 2 3 (4)", 2)}
		acts, _ := c.Advance(survey)
		if len(acts) != 1 || ident.PeerID(acts[0].Instruction.GetTransfer().GetTo()).Store() != 3 {
			t.Errorf("planned for %s: %v, want a transfer to store 3", planned, acts)
		}
	}
}
