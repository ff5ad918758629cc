package shard

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// withLog is a replica at index 1 whose log has committed so many entries more.
func withLog(t *testing.T, entries, bytesEach int) *Replica {
	t.Helper()
	id, at := ident.PeerID(replicaID(1, 1)), raftlog.Position{Index: 1, Term: 1}
	conf := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id), replicaID(2, 1)}}}
	log := raftlog.New(1, 1, id, at, conf.ConfState, 1)
	all := make([]*raftpb.Entry, entries)
	for i := range all {
		all[i] = raftmsg.Entry{Index: uint64(i + 2), Term: 1, Data: bytes.Repeat([]byte("x"), bytesEach)}.Raft()
	}
	log.Append(raftmsg.HardState{Term: 1, Commit: uint64(entries + 1)}, all)
	r, err := NewReplica(Identity{1, 1, id}, log, at, conf, 1, true, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestLogCompactsOnlySyncedEntriesAndOnlyAsRequested(t *testing.T) {
	r := withLog(t, 20, 1000)
	r.Applied(&Apply{}, raftlog.Position{Index: 15, Term: 1})
	for _, step := range []struct {
		durable, upTo, base uint64
		keep                int
		perishable          bool
	}{
		{durable: 0, upTo: 10, keep: 0, base: 1, perishable: true},
		{durable: 6, upTo: 10, keep: 0, base: 6, perishable: true},
		{durable: 12, upTo: 10, keep: 12 << 10, base: 10},
		{durable: 12, upTo: 11, keep: 0, base: 11},
		{durable: 15, upTo: 20, keep: 0, base: 15}, // a sync frees nothing more: it is not applied
	} {
		r.Durable(step.durable)
		if perishable := r.Shed(step.keep, step.upTo); r.LogBase() != step.base || perishable != step.perishable {
			t.Errorf("%+v: the log starts after %d, perishable: %v", step, r.LogBase(), perishable)
		}
	}
}

func TestSmallLogIsNotCompacted(t *testing.T) {
	r := withLog(t, 20, 1000)
	r.Applied(&Apply{}, raftlog.Position{Index: 21, Term: 1})
	r.Durable(21)
	if perishable := r.Shed(r.LogBytes(), 21); perishable || r.LogBase() != 1 {
		t.Errorf("the log starts after %d, perishable: %v", r.LogBase(), perishable)
	}
}

// A full log compacts its applied entries before the next Ready. An election then starts, and
// Raft scans every entry that it considers unapplied.
func TestReplicaCanCampaignAfterCompactingAppliedEntries(t *testing.T) {
	r := withLog(t, 20, 100)
	var out Outbox
	r.Ready(&out)
	r.Applied(&out.Applies[0], raftlog.Position{Index: 21, Term: 1})
	r.Durable(21)
	r.Compact(0)
	if r.LogBase() != 21 {
		t.Fatalf("the log starts after %d", r.LogBase())
	}
	r.Campaign()
	if term := r.Term(); term != 1 { // it asks whether it could win, before it takes a new term
		t.Errorf("it stands in term %d", term)
	}
	out.Reset()
	if r.Ready(&out); len(out.Sends) != 1 || out.Sends[0].Type != raftpb.MsgPreVote {
		t.Errorf("it asks for votes by %v", out.Sends)
	}
}

// Raft returns all committed entries at once. The applier may stop after any run, and Raft
// counts only the applied entries.
func TestCommittedEntriesAreAppliedInBoundedRuns(t *testing.T) {
	const entries, each, runBytes = 10, 300, 1000
	r := withLog(t, entries, each)
	r.config.RunBytes = runBytes
	var out Outbox
	r.Ready(&out)
	next := uint64(2)
	for i := range out.Applies {
		run := &out.Applies[i]
		if run.Entries[0].GetIndex() != next || run.Bytes() != len(run.Entries)*each || run.Bytes() > runBytes {
			t.Fatalf("run %d begins with %d and has %d entries, %d bytes", i, run.Entries[0].GetIndex(), len(run.Entries), run.Bytes())
		}
		next += uint64(len(run.Entries))
		r.Applied(run, raftlog.Position{Index: next - 1, Term: 1})
		if applied := r.node.BasicStatus().Applied; applied != next-1 {
			t.Fatalf("%d is applied, and raft believes %d", next-1, applied)
		}
	}
	if next != entries+2 {
		t.Errorf("all is applied up to %d", next-1)
	}
}

// A log retains the entries whose applied state a power loss could undo (R28).
func TestLogIsNotCompactedAboveTheDurableState(t *testing.T) {
	id := ident.PeerID(replicaID(1, 1))
	conf := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id)}}}
	log := raftlog.New(1, 1, id, raftlog.Position{Index: 1, Term: 1}, conf.ConfState, 1)
	entries := make([]*raftpb.Entry, 20)
	for i := range entries {
		entries[i] = raftmsg.Entry{Index: uint64(i + 2), Term: 1, Data: []byte("x")}.Raft()
	}
	log.Append(raftmsg.HardState{Term: 1, Commit: 21}, entries)
	r, err := NewReplica(Identity{1, 1, id}, log, raftlog.Position{Index: 1, Term: 1}, conf, 1, true, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	r.Applied(&Apply{}, raftlog.Position{Index: 15, Term: 1})
	for _, durable := range []uint64{0, 7, 12} {
		r.Durable(durable)
		r.Compact(0)
		r.CompactUnreserved(0)
		if base := r.LogBase(); base > max(durable, 1) {
			t.Errorf("the log starts after %d, and %d is durable", base, durable)
		}
	}
	if r.LogBase() != 12 {
		t.Errorf("the log starts after %d; nothing needs what is up to 12", r.LogBase())
	}
}
