package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// X63.
func TestACommandCountsAsUnappliedFromTheQueueUntilItIsApplied(t *testing.T) {
	x := newAlone(t)
	x.lead()
	expect := func(stage string, want bool) {
		t.Helper()
		if got := x.anyUnapplied(func(c *command.Command) bool { return c.MayCreate([]byte("k"), false) }); got != want {
			t.Errorf("%s: %v", stage, got)
		}
	}
	expect("before", false)
	x.Propose(&fsm.Proposal{Command: command.Command{Kind: command.Put, Key: []byte("k")}, Done: func(*fsm.Proposal) {}})
	expect("queued", true)
	x.turn()
	expect("proposed", true)
	x.Step(1, raftmsg.Message{Type: raftpb.MsgAppResp, To: uint64(x.a), From: uint64(x.c), Term: 6, Index: 13})
	var out Outbox
	if x.Ready(&out); len(out.Applies) != 1 || len(x.writes.pending) != 0 {
		t.Fatalf("%d runs", len(out.Applies))
	}
	expect("committed", true)
	x.Applied(&out.Applies[0], x.log.Last())
	expect("applied", false)
}
