package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// replicaID is the n-th replica ID of a store.
func replicaID(store, n int) uint64 {
	return uint64(ident.NewPeerID(ident.StoreID(store), 1, uint64(n)))
}

func putProposal() *fsm.Proposal {
	return &fsm.Proposal{Command: command.Command{Kind: command.Put, Key: []byte("k")}}
}

func TestABoundaryCommandIsAloneInItsEntryAndItsRun(t *testing.T) {
	var w writes
	raise := &fsm.Proposal{Command: command.Command{Kind: command.RaiseLevel, Number: int64(past.Replicated)}}
	w.queued = []*fsm.Proposal{putProposal(), putProposal(), raise, putProposal(), putProposal()}
	var entries []*raftpb.Entry
	var formats []byte
	for len(w.queued) > 0 {
		proposals, _, bytes := w.nextBatch(0, 0)
		data := fsm.EncodeEntry(command.Header{Proposer: 1, Count: len(proposals)}, proposals, bytes)
		entries, formats = append(entries, raftmsg.Entry{Data: data}.Raft()), append(formats, data[0])
	}
	if !slices.Equal(formats, []byte{2, 3, 2}) {
		t.Fatalf("entries of the formats %v", formats)
	}
	r := &Replica{config: Config{}.withDefaults()}
	var boundaries []bool
	for _, run := range r.bind(&raftpb.Message{Entries: slices.Repeat(entries, 2)}, nil) {
		boundaries = append(boundaries, run.Boundary())
	}
	if !slices.Equal(boundaries, []bool{false, true, false, true, false}) {
		t.Errorf("which runs are boundaries: %v", boundaries)
	}
}

// reconfiguring is an applied run that has changed the configuration.
func reconfiguring(change *raftmsg.ConfChangeV2, conf fsm.Configuration) *Apply {
	return &Apply{Run: fsm.Run{Changes: []fsm.Reconfiguration{{Change: change, Conf: conf}}}}
}

func TestCommitIndexIsWrittenWithTheNextEntry(t *testing.T) {
	x := newReplicating(t)
	x.put()
	x.Step(1, raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.b), To: uint64(x.a), Term: 6, Index: 13})
	var out Outbox
	x.Ready(&out)
	if len(out.Applies) != 1 || len(out.Frames) > 0 {
		t.Fatalf("the commit gives %d runs and the frames %+v, want one run and no frame", len(out.Applies), out.Frames)
	}
	x.Propose(putProposal())
	x.Ready(&out)
	if want := (raftmsg.HardState{Term: 6, Vote: uint64(x.a), Commit: 13}); len(out.Frames) != 1 || out.Frames[0].HardState != want {
		t.Errorf("the next entry gives the frames %+v, want one with %+v", out.Frames, want)
	}
}

func TestALargeValidationEndsItsEntry(t *testing.T) {
	unchanged := command.Command{Kind: command.Compare, Key: []byte("k"), Condition: command.Condition{Guard: command.IfVersion, Version: 1}}
	for comparisons, want := range map[int]int{manyComparisons - 1: 3, manyComparisons: 2} {
		put := &fsm.Proposal{Command: command.Command{Kind: command.Put, Key: []byte("k")}}
		validation := command.Command{Kind: command.LargeTxn, Number: int64(comparisons), Writes: slices.Repeat([]command.Command{unchanged}, comparisons)}
		w := writes{queued: []*fsm.Proposal{put, {Command: validation}, put}}
		if proposals, _, _ := w.nextBatch(0, 0); len(proposals) != want {
			t.Errorf("with %d comparisons, the entry has %d commands, want %d", comparisons, len(proposals), want)
		}
	}
}
