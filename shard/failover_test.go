package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// survivors are the followers of a leader on store 1 that sends nothing after term 6 began.
type survivors []*alone

var silentLeader = ident.NewPeerID(1, 1, 1)

func newSurvivors(t *testing.T, shard ident.ShardID, voters int, lease LeaseConfig) (s survivors) {
	var conf fsm.Configuration
	for i := range voters {
		conf.Voters = append(conf.Voters, uint64(ident.NewPeerID(ident.StoreID(i+1), 1, 1)))
	}
	at := raftlog.Position{Index: 10, Term: 5}
	for _, voter := range conf.Voters[1:] {
		id := ident.PeerID(voter)
		r, err := NewReplica(Identity{shard, 1, id}, raftlog.New(shard, 1, id, at, conf.ConfState, 5), at, conf, 1, false,
			Config{Clock: func() uint64 { return 1 }, Lease: lease})
		if err != nil {
			t.Fatal(err)
		}
		x := &alone{Replica: r, t: t, a: id}
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(silentLeader), Term: 6, Commit: 10})
		s = append(s, x)
	}
	return s
}

func (s survivors) suspect() {
	for _, x := range s {
		x.Suspect(silentLeader.Store())
	}
}

// elect passes ticks and messages, which cross each other, and returns the leader or nil.
func (s survivors) elect(ticks int) *alone {
	for {
		var flight []raftmsg.Message
		for _, x := range s {
			flight = append(flight, x.turn()...)
			if x.Leads() {
				return x
			}
		}
		if len(flight) == 0 {
			if ticks--; ticks < 0 {
				return nil
			}
		}
		for _, x := range s {
			if len(flight) == 0 {
				x.Tick()
			}
			for _, m := range flight {
				x.Step(1, m) // it drops those for others
			}
		}
	}
}

func TestSuspicionElectsAtOnceAndSpreadsLeaders(t *testing.T) {
	const shards = 48
	for _, voters := range []int{3, 5} {
		led := map[ident.PeerID]int{}
		for i := range shards {
			s := newSurvivors(t, ident.ShardID(2*i+1), voters, LeaseConfig{})
			s.suspect()
			leader := s.elect(0)
			if leader == nil {
				t.Fatalf("%d voters elected no leader", voters)
			}
			led[leader.id]++
		}
		for id, n := range led {
			if n > shards/(voters-1)*3/2 {
				t.Errorf("of %d voters, %v leads %d of %d shards", voters, id, n, shards)
			}
		}
	}
}

func TestSuspicionElectsTheLongestLogAtOnce(t *testing.T) {
	for ahead := range 2 {
		s := newSurvivors(t, 1, 3, LeaseConfig{})
		s[ahead].hear(raftmsg.Message{
			Type: raftpb.MsgApp, From: uint64(silentLeader), Term: 6, LogTerm: 5, Index: 10, Entries: raftmsg.Entries{{Term: 6, Index: 11}}.Raft(),
		})
		s.suspect()
		if s.elect(0) != s[ahead] {
			t.Errorf("%v does not lead", s[ahead].id)
		}
	}
}

func TestSuspicionPreventsASplitVote(t *testing.T) {
	s := newSurvivors(t, 1, 3, LeaseConfig{})
	s.suspect()
	s[0].Campaign()
	s[1].Campaign()
	if s.elect(0) == nil {
		t.Error("no leader")
	}
}

func TestSuspicionSkipsAnIneligibleReplica(t *testing.T) {
	for skewed := range 2 {
		s := newSurvivors(t, 1, 3, LeaseConfig{})
		s[skewed].Fitness().Set(fitness.ClockSkew)
		s.suspect()
		if s.elect(staggerTicks) != s[1-skewed] {
			t.Errorf("%v does not lead", s[1-skewed].id)
		}
	}
}

func TestSuspicionNeedsAMajority(t *testing.T) {
	for first := range 2 {
		s := newSurvivors(t, 1, 3, LeaseConfig{})
		s[first].Suspect(silentLeader.Store())
		if s.elect(5) != nil || s[first].Term() != 6 {
			t.Fatal("one follower ended the term")
		}
		s.suspect()
		if s.elect(1) == nil {
			t.Error("no leader")
		}
	}
}

func TestSuspicionEndsWhenTheLeaderIsHeard(t *testing.T) {
	s := newSurvivors(t, 1, 3, LeaseConfig{})
	s.suspect()
	for _, x := range s {
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(silentLeader), Term: 6, Commit: 10})
		if x.suspects() || x.voteRequests(DefaultElectionTicks-1) > 0 {
			t.Errorf("%v still suspects its leader", x.id)
		}
	}
}

func TestSuspicionWithLeasesSkipsOnlyTheRandomWait(t *testing.T) {
	for range 20 {
		s := newSurvivors(t, 1, 3, LeaseConfig{Now: func() Instant { return 1 }})
		s.suspect()
		for _, x := range s {
			if x.voteRequests(DefaultElectionTicks-1) > 0 {
				t.Fatal("safety violation: a follower campaigns during its leader's lease")
			}
		}
		if s.elect(1) == nil {
			t.Fatal("no leader after the election timeout")
		}
	}
}
