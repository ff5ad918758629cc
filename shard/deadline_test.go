package shard

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A write that waited for an entry until its deadline passed is refused and
// never enters the log; those around it do.
func TestAWriteIsNotProposedAfterItsDeadline(t *testing.T) {
	id := ident.NewPeerID(1, 1, 1)
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id)}}}
	at := raftlog.Position{Index: 10, Term: 5}
	now := uint64(1000)
	log := raftlog.New(1, 1, id, at, conf.ConfState, 5)
	r, err := NewReplica(Identity{1, 1, id}, log, at, conf, 1, false, Config{Clock: func() uint64 { return now }})
	if err != nil {
		t.Fatal(err)
	}
	var out Outbox
	turn := func() {
		out.Reset()
		r.Ready(&out)
		for _, v := range out.Votes {
			r.VoteRecorded(v.HardState, &out)
		}
		for _, reply := range out.Replies {
			r.Persisted(reply, &out)
		}
	}
	r.Campaign()
	for range 10 {
		turn()
	}
	if !r.Leads() {
		t.Fatal("the replica does not lead")
	}

	settled := map[string]*kvpb.ErrorDetail{}
	propose := func(key string, deadline uint64) {
		r.Propose(&fsm.Proposal{
			Command:  command.Command{Kind: command.Put, Key: []byte(key), Value: []byte("v")},
			Deadline: deadline, Done: func(p *fsm.Proposal) { settled[string(p.Command.Key)] = p.Failure },
		})
	}
	last := func() uint64 { i, _ := log.LastIndex(); return i }
	before := last()
	propose("late", 1500)
	propose("none", 0)
	propose("later", 2500)
	now = 1500
	turn()
	if d := settled["late"]; d.GetReason() != kvpb.Reason_REASON_DEADLINE || d.GetKind() != kvpb.Kind_KIND_REFUSED {
		t.Errorf("late: %v", d)
	}
	entries, err := log.Entries(before+1, last()+1, 1<<20)
	if err != nil || len(entries) != 1 {
		t.Fatalf("%d entries, %v", len(entries), err)
	}
	h, _, err := command.Decode(entries[0].Data)
	if err != nil || h.Count != 2 {
		t.Errorf("the entry holds %d writes, not those two that are in time: %v", h.Count, err)
	}
	if len(settled) != 1 {
		t.Errorf("settled: %v", settled)
	}

	// Late writes alone make no entry.
	before = last()
	propose("alone", 1)
	turn()
	if settled["alone"].GetReason() != kvpb.Reason_REASON_DEADLINE || last() != before || r.QueuedWrites() != 0 {
		t.Errorf("alone: %v, last %d after %d", settled["alone"], last(), before)
	}
}
