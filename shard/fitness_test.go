package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// voteRequests counts the requests for votes in so many ticks without a leader.
func (x *alone) voteRequests(ticks int) (n int) {
	for range ticks {
		x.Tick()
		for _, m := range x.turn() {
			if m.Type == raftpb.MsgPreVote || m.Type == raftpb.MsgVote {
				n++
			}
		}
	}
	return n
}

// A replica with a skewed clock neither campaigns nor accepts a transfer, unless the group
// stays leaderless.
func TestAnIneligibleReplicaLetsOthersLead(t *testing.T) {
	x := newAlone(t)
	x.Fitness().Set(fitness.ClockSkew)
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.b), Term: 6, Commit: 10})
	x.hear(raftmsg.Message{Type: raftpb.MsgTimeoutNow, From: uint64(x.b), Term: 6})
	if x.voteRequests(1) > 0 {
		t.Fatal("it took over")
	}
	if n := x.voteRequests(leaderlessTimeouts * 10); n > 0 {
		t.Fatalf("it asked %d times for votes", n)
	}
	if x.voteRequests(3*10) == 0 {
		t.Fatal("there is no leader, and it does not stand for election")
	}
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.b), Term: 6, Commit: 10})
	if n := x.voteRequests(leaderlessTimeouts * 10); n > 0 {
		t.Fatal("its leaderless timer was not reset")
	}
	x.Fitness().Set(0)
	if x.voteRequests(3*10) == 0 {
		t.Fatal("its clock is right again, and it does not stand for election")
	}
}

// Only eligible replicas are transfer targets.
func TestALeaderYieldsToAnEligibleReplica(t *testing.T) {
	x := newAlone(t)
	x.lead()
	x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.b), Term: 6, Index: 12})
	x.config.StoreConditions = func(ident.StoreID) fitness.Conditions { return fitness.ClockSkew }
	x.Fitness().Set(fitness.Suspended)
	x.Tick()
	for _, m := range x.turn() {
		if m.Type == raftpb.MsgTimeoutNow {
			t.Fatalf("%v is asked to lead", ident.PeerID(m.To))
		}
	}
	x.config.StoreConditions = func(s ident.StoreID) fitness.Conditions { return fitness.ClockSkew.If(s != x.b.Store()) }
	x.Tick()
	transferee := ident.PeerID(0)
	for _, m := range x.turn() {
		if m.Type == raftpb.MsgTimeoutNow {
			transferee = ident.PeerID(m.To)
		}
	}
	if transferee != x.b {
		t.Errorf("%v is asked to lead", transferee)
	}
}

func TestOnlyAMajorityThatNeedsAFrozenVoterIsExcusedFromSyncing(t *testing.T) {
	for name, c := range map[string]struct {
		hint  uint64
		third fitness.Conditions
		want  bool
	}{
		"beside a sound voter":             {hintDeclines | hintFrozen, 0, false},
		"beside a slow disk":               {hintDeclines | hintFrozen, fitness.SlowWarning, false},
		"beside a hung disk":               {hintDeclines | hintFrozen, fitness.HangWarning, true},
		"beside a stopped store":           {hintDeclines | hintFrozen, fitness.Unresponsive, true},
		"a damaged voter that still syncs": {hintDeclines, fitness.Unresponsive, false},
	} {
		x := newReplicating(t)
		x.config.StoreConditions = func(s ident.StoreID) fitness.Conditions { return c.third.If(s == x.c.Store()) }
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.b), Term: 6, Vote: c.hint})
		if got := x.Fitness().NeedsFrozenVoter(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
