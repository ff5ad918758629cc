package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// leaderOfFive has answered entry 10 at 0 ms and entry 20 at 500 ms.
func leaderOfFive() *SyncLag {
	now := uint64(0)
	r := &Replica{id: 1, leaderTerm: 1}
	r.conf.Voters = []uint64{1, 2, 3, 4, 5}
	r.config.Elapsed = func() uint64 { return now }
	r.syncLag = SyncLag{replica: r, reports: map[uint64]followerReport{}}
	r.syncLag.Answered(10)
	now = 500
	r.syncLag.Answered(20)
	return &r.syncLag
}

func reportOf(follower, durable uint64) *raftmsg.Message {
	m := &raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: follower}
	(&SyncLag{replica: &Replica{durable: durable}}).send(m)
	return m
}

func TestTheSyncLagIsTheAgeOfTheOldestWriteThatAMajorityLacks(t *testing.T) {
	for name, c := range map[string]struct {
		reports []*raftmsg.Message
		// exceededFrom is the first time at which a limit of 1,000 ms is exceeded; zero for never.
		exceededFrom uint64
	}{
		"no reports":                {nil, 1001},
		"one follower has synced":   {[]*raftmsg.Message{reportOf(2, 20), reportOf(3, 9)}, 1001},
		"a learner does not count":  {[]*raftmsg.Message{reportOf(2, 20), reportOf(6, 20)}, 1001},
		"two have synced the first": {[]*raftmsg.Message{reportOf(2, 20), reportOf(3, 19)}, 1501},
		"two have synced all":       {[]*raftmsg.Message{reportOf(2, 20), reportOf(3, 20)}, 0},
	} {
		lag := leaderOfFive()
		for _, m := range c.reports {
			lag.receive(m)
		}
		for _, now := range []uint64{1000, 1001, 1500, 1501, 9000} {
			if got, want := lag.Exceeds(1000, now), c.exceededFrom != 0 && now >= c.exceededFrom; got != want {
				t.Errorf("%s: at %d ms the limit is exceeded: %v, want %v", name, now, got, want)
			}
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
		if got := lag.AppliedByMajority(); got != index || lag.AwaitsApplying(1000, 1200) != (index < 10) {
			t.Errorf("%s: got %d, want %d, and the first write to be awaited below 10", why, got, index)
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

func TestOnlyALeaderHasASyncLagAndAnElectionDoesNotResetIt(t *testing.T) {
	lag := leaderOfFive()
	lag.replica.leaderTerm = 0
	if lag.Exceeds(1000, 9000) {
		t.Error("a follower must refuse writes because it does not lead")
	}
	lag.replica.leaderTerm = 3
	if !lag.Exceeds(1000, 9000) {
		t.Error("the writes of its earlier term are forgotten")
	}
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
