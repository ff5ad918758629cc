package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func TestAHeartbeatProvesLostEntries(t *testing.T) {
	follower, leader := ident.NewPeerID(1, 1, 1), ident.NewPeerID(2, 1, 1)
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(follower), uint64(leader)}}}
	end := raftlog.Position{Index: 10, Term: 5}
	for name, c := range map[string]struct {
		generation uint32
		change     func(*Replica, *raftmsg.Message)
		lost       bool
	}{
		"beyond the log":          {1, func(*Replica, *raftmsg.Message) {}, true},
		"of a later term":         {1, func(_ *Replica, m *raftmsg.Message) { m.Term, m.Commit = end.Term+1, end.Index }, true},
		"of a new leader":         {1, func(_ *Replica, m *raftmsg.Message) { m.Term, m.Commit = end.Term+1, 0 }, false},
		"up to the end":           {1, func(_ *Replica, m *raftmsg.Message) { m.Commit = end.Index }, false},
		"of an overwritten entry": {1, func(_ *Replica, m *raftmsg.Message) { m.Commit, m.LogTerm = end.Index, end.Term-1 }, true},
		"of the same entry":       {1, func(_ *Replica, m *raftmsg.Message) { m.Commit, m.LogTerm = end.Index, end.Term }, false},
		"of an earlier term":      {1, func(_ *Replica, m *raftmsg.Message) { m.Term-- }, false},
		"of another generation":   {2, func(*Replica, *raftmsg.Message) {}, false},
		"for a dead ID":           {1, func(_ *Replica, m *raftmsg.Message) { m.To++ }, false},
		"an append":               {1, func(_ *Replica, m *raftmsg.Message) { m.Type = raftpb.MsgApp }, false},
		"to a removed replica":    {1, func(r *Replica, _ *raftmsg.Message) { r.removed = true }, false},
		"to a retired replica":    {1, func(r *Replica, _ *raftmsg.Message) { r.Retire(nil) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			log := raftlog.New(1, 1, follower, end, conf.ConfState, end.Term)
			r, err := NewReplica(Identity{1, 1, follower}, log, end, conf, 1, true, Config{Clock: func() uint64 { return 1 }})
			if err != nil {
				t.Fatal(err)
			}
			m := raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(leader), To: uint64(follower), Term: end.Term, Commit: end.Index + 1}
			c.change(r, &m)
			if err := r.CheckAcknowledged(c.generation, &m); (err != nil) != c.lost {
				t.Errorf("got %v, want an error: %v", err, c.lost)
			}
			if !c.lost {
				r.Step(c.generation, m) // Raft must not panic on what the check lets pass
			}
		})
	}
}
