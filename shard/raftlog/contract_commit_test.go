package raftlog_test

import (
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A follower trusts the commit index of an append up to that append's last entry, and applies the entry once it has
// persisted it. The next leader has it, although the first never learned of the commit (R95).
func TestContractAFollowerAppliesWhatAnAppendCommitsEarly(t *testing.T) {
	for _, persists := range []bool{true, false} {
		g := start(t, 1, 2, 3)
		leader, follower := g.elect(1), g.members[2]
		has := func(m *member) bool {
			return slices.ContainsFunc(m.history, func(e string) bool { return strings.HasSuffix(e, ":early") })
		}
		var early raftmsg.Message
		g.drop = func(m raftmsg.Message) bool {
			if m.Type == raftpb.MsgApp && m.To == 2 && len(m.Entries) > 0 {
				early = m
			}
			return true
		}
		leader.propose("early")
		early.Commit, follower.slow = early.Index+1, !persists
		follower.step(early)
		g.settle()
		if has(follower) != persists || has(leader) {
			t.Fatalf("persisted: %v; the follower has applied %v, and the leader %v", persists, follower.history, leader.history)
		}
		if !persists {
			continue
		}
		g.kill(1)
		g.drop = nil
		if next := g.successor(60, 3, 2); next != follower || !has(g.members[3]) {
			t.Errorf("member %d leads, and the third has applied %v", next.id, g.members[3].history)
		}
	}
}
