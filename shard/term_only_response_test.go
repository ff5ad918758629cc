package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// In one turn a vote makes A lead in term 6, and B's answer to a heartbeat of
// A's term 5 arrives, which only tells of term 6. It must not be taken for an
// answer that agrees up to index 0.
func TestATermOnlyResponseDoesNotResetProgress(t *testing.T) {
	a, b, c := ident.NewPeerID(1, 1, 1), ident.NewPeerID(2, 1, 1), ident.NewPeerID(3, 1, 1)
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(a), uint64(b), uint64(c)}}}
	at := raftlog.Position{Index: 10, Term: 5}
	log := raftlog.New(1, 1, a, at, conf.ConfState, 5)
	r, err := NewReplica(Identity{1, 1, a}, log, at, conf, 1, false, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	ready := func() {
		var out Outbox
		for range 6 {
			r.Ready(&out)
			for _, reply := range out.Replies {
				r.Persisted(reply, &out)
			}
			for _, v := range out.Votes {
				r.VoteRecorded(v.HardState, &out)
			}
			out.Reset()
		}
	}
	from := func(peer ident.PeerID, kind raftpb.MessageType) {
		r.Step(1, raftmsg.Message{Type: kind, From: uint64(peer), To: uint64(a), Term: 6})
	}
	r.Campaign()
	ready()
	from(c, raftpb.MsgPreVoteResp)
	ready()
	from(c, raftpb.MsgVoteResp)
	from(b, raftpb.MsgAppResp)
	ready()
	for range 20 {
		r.Tick()
		ready()
		from(b, raftpb.MsgHeartbeatResp)
		from(c, raftpb.MsgHeartbeatResp)
	}
	if behind := r.Status().NeedsSnapshot; !r.Leads() || len(behind) > 0 {
		t.Errorf("leads: %v; thought to lie behind the log: %v", r.Leads(), behind)
	}
}
