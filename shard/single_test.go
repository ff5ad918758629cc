package shard

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A single voter restarts with a committed, visible entry above its persisted commit index.
// etcd-raft would confirm a read at the old index, so the read must wait.
func TestSingleVoterReadsWaitForTheTermsFirstEntry(t *testing.T) {
	id := ident.NewPeerID(1, 1, 1)
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id)}}}
	at := raftlog.Position{Index: 10, Term: 5}
	log, err := raftlog.Restore(raftlog.Persisted{
		Shard: 1, Generation: 1, Peer: id, Base: at,
		HardState: raftmsg.HardState{Term: 5, Vote: uint64(id), Commit: 10},
		Entries:   raftmsg.Entries{{Index: 11, Term: 5}}.Raft(),
	}, at, conf.ConfState, 5)
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReplica(Identity{1, 1, id}, log, at, conf, 1, true, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	r.Campaign()
	requested := false
	for range 20 {
		var out Outbox
		r.Ready(&out)
		if r.Leads() && !requested {
			requested = true
			r.Read(&Read{Done: func(*Read) {}})
			r.Ready(&out)
		}
		for _, v := range out.Votes {
			r.VoteRecorded(v.HardState, &out)
		}
		for _, reply := range out.Replies {
			r.Persisted(reply, &out)
		}
		if len(out.Reads) > 0 {
			t.Fatalf("a read is served at %d; 11 was committed before", r.applied)
		}
	}
	if !requested {
		t.Fatal("the replica never led")
	}
}
