package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

func newSwitchedLeader(t *testing.T) (*alone, *LeaseSwitch) {
	x := newAlone(t)
	x.lease.mode = &LeaseSwitch{}
	x.lead()
	return x, x.lease.mode
}

func TestALeaseNeedsARoundAfterTheSwitchAndEndsWithIt(t *testing.T) {
	x, leases := newSwitchedLeader(t)
	_, round := x.read()
	leases.Set(true, true)
	x.confirm(round)
	q, round := x.read()
	if q.Lease != nil {
		t.Fatal("safety violation: a round from before the switch has started a lease")
	}
	x.confirm(round)
	if q, _ = x.read(); q.Lease == nil {
		t.Fatal("the leader uses no lease in the term in which leases were turned on")
	}
	leases.Set(true, false)
	if q.Lease.Holds(x.now) {
		t.Error("safety violation: a lease holds after leases were turned off")
	}
}

func TestALeaderAnnouncesALeaseOnlyWhileItMayHaveOne(t *testing.T) {
	x, leases := newSwitchedLeader(t)
	announcesWithin := func(ticks int) (announces bool) {
		for range ticks {
			x.confirm(nil) // keeps the quorum
			x.Tick()
			announces = slices.ContainsFunc(x.turn(), func(m raftmsg.Message) bool { return m.Vote&hintLease != 0 }) || announces
		}
		return announces
	}
	for _, used := range []bool{false, true} {
		leases.Set(true, used)
		_, round := x.read()
		x.confirm(round)
		announcesWithin(DefaultElectionTicks - 2)
		if late, after := announcesWithin(2), announcesWithin(4); late != used || after || !x.Leads() {
			t.Errorf("leases used: %t; announced at the end of the lease: %t, and after it: %t", used, late, after)
		}
	}
}

func TestAFollowerWithoutLeasesHonoursAnAnnouncedOne(t *testing.T) {
	off := LeaseConfig{Now: func() Instant { return 1 }, Switch: &LeaseSwitch{}}
	s := newSurvivors(t, 1, 3, off)
	s.suspect()
	if s.elect(0) == nil {
		t.Fatal("the election waits although there is no lease")
	}

	s = newSurvivors(t, 1, 3, off)
	for _, hint := range []uint64{hintLease, 0} { // an earlier message may arrive later
		s[0].hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(silentLeader), Term: 6, Commit: 10, Vote: hint})
	}
	s.suspect()
	if s.elect(DefaultElectionTicks-1) != nil {
		t.Fatal("safety violation: a leader was elected during a lease")
	}
}
