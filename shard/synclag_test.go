package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// leaderOfFive has applied entry 30.
func leaderOfFive() *SyncLag {
	r := &Replica{id: 1, leaderTerm: 1, applied: 30}
	r.conf.Voters = []uint64{1, 2, 3, 4, 5}
	r.syncLag = SyncLag{replica: r, followers: map[uint64]followerSyncs{}}
	return &r.syncLag
}

func reportOf(follower, durable uint64) *raftmsg.Message {
	m := &raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: follower}
	(&SyncLag{replica: &Replica{durable: durable}}).send(m)
	return m
}

func TestOnlyTheReportsOfVotersSettleAnEntry(t *testing.T) {
	for name, c := range map[string]struct {
		reports []*raftmsg.Message
		want    uint64
	}{
		"no reports":                   {nil, 0},
		"one follower has synced":      {[]*raftmsg.Message{reportOf(2, 20)}, 0},
		"a learner does not count":     {[]*raftmsg.Message{reportOf(2, 20), reportOf(6, 20)}, 0},
		"the slower of two":            {[]*raftmsg.Message{reportOf(2, 20), reportOf(3, 19)}, 19},
		"an old report is ignored":     {[]*raftmsg.Message{reportOf(2, 20), reportOf(3, 20), reportOf(3, 5)}, 20},
		"both are ahead of the leader": {[]*raftmsg.Message{reportOf(2, 40), reportOf(3, 40)}, 30},
	} {
		lag := leaderOfFive()
		for _, m := range c.reports {
			lag.receive(m)
		}
		if got := lag.SyncedByFollowers(); got != c.want || lag.Pending() != (c.want < 30) {
			t.Errorf("%s: got %d, want %d; pending: %v", name, got, c.want, lag.Pending())
		}
	}
}

func TestALeaderKnowsWhatAMajorityHasApplied(t *testing.T) {
	lag := leaderOfFive()
	report := func(m raftmsg.Message, applied uint64) {
		(&SyncLag{replica: &Replica{applied: applied}}).send(&m)
		if m.Reject && m.RejectHint != 99 {
			t.Errorf("Raft's hint has become %d", m.RejectHint)
		}
		lag.receive(&m)
	}
	want := func(why string, index uint64) {
		t.Helper()
		if got := lag.AppliedByMajority(); got != index {
			t.Errorf("%s: got %d, want %d", why, got, index)
		}
	}
	report(raftmsg.Message{Type: raftpb.MsgAppResp, From: 2}, 20)
	report(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: 3}, 9)
	want("the slower of two", 9)
	report(raftmsg.Message{Type: raftpb.MsgAppResp, From: 3, Reject: true, RejectHint: 99}, 15)
	want("a rejection reports nothing", 9)
	report(raftmsg.Message{Type: raftpb.MsgAppResp, From: 4}, 25)
	want("the slower of the quickest two", 20)
}

func TestAnIndexIsSyncedOnlyOnTheLeaderAndAMajority(t *testing.T) {
	lag := leaderOfFive()
	lag.receive(reportOf(2, 20))
	lag.receive(reportOf(3, 15))
	for own, want := range map[uint64]uint64{10: 10, 20: 15} {
		lag.replica.durable = own
		if got := lag.Synced(); got != want {
			t.Errorf("the leader has synced %d: got %d, want %d", own, got, want)
		}
	}
}
