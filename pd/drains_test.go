package pd

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// drainingOneOfFour returns a coordinator whose store 1 is being drained. Stores 1 to 3 have three shards of 100 bytes.
func drainingOneOfFour() *coordinator {
	survey := cluster.Survey{At: time.Unix(1_000_000, 0), Settled: true}
	var voters []cluster.PeerInfo
	for id := ident.StoreID(1); id <= 4; id++ {
		survey.Stores = append(survey.Stores, cluster.StoreInfo{ID: id, State: metapb.StoreState_STORE_STATE_UP, Weight: 1, Draining: id == 1})
		voters = append(voters, cluster.PeerInfo{ID: ident.NewPeerID(id, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: true, CaughtUp: true})
	}
	for id := ident.ShardID(1); id <= 3; id++ {
		survey.Shards = append(survey.Shards, cluster.ShardInfo{
			ID: id, Generation: 1, Bytes: 100, Leader: voters[1].ID, Peers: voters[:3], Hosts: []ident.StoreID{1, 2, 3},
		})
	}
	c := &coordinator{placing: newPlacing()}
	c.placing.survey = cluster.NewSurvey(survey)
	return c
}

func TestOnlyADrainThatMovesAndCanEndHasAnEstimate(t *testing.T) {
	c := drainingOneOfFour()
	survey := c.placing.survey
	expectAfter := func(d time.Duration, leftMs uint64, when string) {
		t.Helper()
		survey.At = survey.At.Add(d)
		c.noteDrains(survey.At)
		c.reviewDrains(survey.At)
		if got := c.drainProgress(1); got.LeftMs != leftMs {
			t.Errorf("%s: %v, want %d ms left", when, got, leftMs)
		}
	}
	if err := c.placing.controller.Take(schedule.Pass(c.input())[0], survey.At); err != nil {
		t.Fatal(err)
	}
	expectAfter(0, 0, "at the start")
	survey.Shards[2].Bytes--
	expectAfter(time.Second, 0, "a shard has shrunk")
	survey.Shards[2].Bytes++
	survey.Shards = survey.Shards[:2]
	expectAfter(time.Second, 4000, "a replica has gone")
	survey.Store(4).Weight = 0
	expectAfter(0, 0, "the last replica has no target")
	survey.Store(4).Weight = 1
	expectAfter(cluster.EstimateLife, 0, "the move makes no progress")
}

func TestOnlyAMoveThatAdvancesHasAnEstimate(t *testing.T) {
	c := drainingOneOfFour()
	survey, sh := c.placing.survey, &c.placing.survey.Shards[0]
	op, err := operation.New(survey, sh, operation.Of(sh).Without(1).With(4), "drain", "")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.placing.controller.Take(op, survey.At); err != nil {
		t.Fatal(err)
	}
	sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: ident.NewPeerID(4, 1, 1), Role: metapb.PeerRole_PEER_ROLE_LEARNER, ReceivedBytes: 50})
	if got := c.described(op, sh); got.LeftMs == 0 {
		t.Errorf("a move that advances: %v", got)
	}
	survey.At = survey.At.Add(2 * cluster.EstimateLife)
	if got := c.described(op, sh); got.LeftMs > 0 || got.BytesRate > 0 {
		t.Errorf("a move that has stopped: %v", got)
	}
}

func TestHealthAsksForActionOnceADrainHasBeenStuckForAWhile(t *testing.T) {
	const reason = "store 4: its weight is 0"
	c := drainingOneOfFour()
	now := c.placing.survey.At
	for range 2 {
		c.placing.survey.Store(4).Weight = 0
		for _, asks := range []bool{false, true} {
			issues := c.reviewDrains(now)
			if (len(issues) == 1) != asks {
				t.Fatalf("want an issue: %v, got %v", asks, issues)
			}
			if asks && (issues[0].Kind != pdpb.FindingDrainStuck || !strings.Contains(issues[0].What, reason) || issues[0].Todo == "") {
				t.Fatalf("the issue is %v", issues[0])
			}
			now = now.Add(drainStuckAfter)
		}
		if d := c.drainProgress(1); !strings.Contains(d.Obstacle, reason) {
			t.Errorf("the list of operations has %v", d)
		}
		c.placing.survey.Store(4).Weight = 1
		if issues := c.reviewDrains(now); len(issues) > 0 {
			t.Fatalf("without the obstacle: %v", issues)
		}
	}
}

func TestAPassingStateIsReportedOnlyIfItLastsAtOneShard(t *testing.T) {
	c := drainingOneOfFour()
	shards, now := c.placing.survey.Shards, c.placing.survey.At
	for i := range shards {
		shards[i].Joint = true
		for range 2 {
			if issues, d := c.reviewDrains(now), c.drainProgress(1); len(issues) > 0 || d.Obstacle != "" {
				t.Fatalf("shard %d: %v, %v", i+1, issues, d)
			}
			now = now.Add(passingStuckAfter / 2)
		}
		shards[i].Joint = false
	}
	shards[2].Joint = true
	if issues := c.reviewDrains(now); len(issues) != 1 || !strings.Contains(issues[0].What, "joint") || issues[0].Todo == "" {
		t.Errorf("when it has lasted: %v", issues)
	}
}

func TestADrainKeepsItsReplicasWhileANewDriverWaitsForReports(t *testing.T) {
	c := drainingOneOfFour()
	c.placing.survey.Shards = []cluster.ShardInfo{{ID: 1, Hosts: []ident.StoreID{1, 2, 3}}, {ID: 2, Hosts: []ident.StoreID{2, 3, 4}}}
	if d := c.drainProgress(1); d.Empty || d.ReplicasLeft != 1 {
		t.Errorf("the drain is %v, want one replica left", d)
	}
}
