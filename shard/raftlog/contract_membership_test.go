package raftlog_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A dead incarnation is replaced by one joint change, which the others commit
// and leave before the newcomer has received a single entry.
func TestContractAReplacementNeedsNoCatchUp(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	g.kill(2)
	leader.reconfigure(22, -2)
	if leader.joint() || !slices.Contains(g.members[3].conf.Voters, 22) {
		t.Fatalf("the configurations are %v and %v", leader.conf, g.members[3].conf)
	}

	// The newcomer starts empty, elects 3 after the leader's death, and learns
	// all it lacks.
	g.kill(1)
	g.join(22, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
	if g.successor(60, 3, 22).id != 3 {
		t.Fatal("the newcomer leads with an empty log")
	}
	g.members[3].propose("z")
	if g.members[22].at != g.members[3].at {
		t.Fatalf("the newcomer stands at %v, the leader at %v", g.members[22].at, g.members[3].at)
	}
}

// Several dead voters may be replaced in one change.
func TestContractTwoOfFiveAreReplacedAtOnce(t *testing.T) {
	g := start(t, 1, 2, 3, 4, 5)
	leader := g.elect(1)
	g.kill(2, 4)
	leader.reconfigure(22, -2, 44, -4)
	voters := slices.Sorted(slices.Values(leader.conf.Voters))
	if leader.joint() || !slices.Equal(voters, []uint64{1, 3, 5, 22, 44}) {
		t.Fatalf("the configuration is %v", leader.conf)
	}
}

// A replacement is finished only when every live voter has applied it. Until then a follower
// needs the old majority.
func TestContractAReplacementEndsWhenFollowersApplyIt(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	g.kill(2)
	g.drop = func(m raftmsg.Message) bool { return m.To == 3 && emptyAppend(m) && m.Commit >= 4 }
	leader.reconfigure(22, -2)
	if leader.joint() || !g.members[3].joint() {
		t.Fatalf("the configurations are %v and %v", leader.conf, g.members[3].conf)
	}

	g.kill(1)
	g.join(22, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
	g.drop = nil
	g.tick(200, 3, 22)
	if g.members[3].leads() {
		t.Fatal("3 leads without a majority of the old configuration")
	}
}

// A change proposed while another may be pending silently becomes an empty entry. Only the
// applied configuration shows the result.
func TestContractAChangeIsDroppedSilently(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	g.drop = func(raftmsg.Message) bool { return true }
	leader.reconfigure(4)
	leader.reconfigure(5)

	entries, err := leader.store.Entries(3, 5, 1<<20)
	g.do(err)
	if entries[0].GetType() != raftpb.EntryConfChangeV2 || entries[1].GetType() != raftpb.EntryNormal || len(entries[1].Data) != 0 {
		t.Fatalf("the entries are %v", entries)
	}
}

// A new leader also drops changes until it has applied the entries that it inherited.
func TestContractANewLeaderDropsChangesUntilItsLogIsApplied(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader, next := g.elect(1), g.members[2]
	next.lazy = true
	leader.propose("a")
	leader.node.TransferLeader(2)
	g.settle()
	next.reconfigure(22)
	next.wake()
	g.settle()
	if slices.Contains(next.conf.Voters, 22) {
		t.Fatal("the change was taken")
	}
	next.reconfigure(22)
	if !slices.Contains(next.conf.Voters, 22) {
		t.Fatal("the change was not taken after all was applied")
	}
}

// The leader proposes to leave a joint configuration only when it applies an
// entry, and not while it hands over its leadership: an idle group stays joint
// for ever. Any entry helps.
func TestContractAnIdleGroupStaysJoint(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	g.kill(2)
	g.do(leader.node.ProposeConfChange(changeOf(22, -2)))
	leader.node.TransferLeader(2) // to the dead one
	g.settle()
	g.tick(200, 1, 3)
	if !leader.leads() || !leader.joint() {
		t.Fatalf("it leads: %v, the configuration is %v", leader.leads(), leader.conf)
	}
	leader.propose("nudge")
	if leader.joint() {
		t.Fatalf("the configuration is still %v", leader.conf)
	}
}

// A replica that applies its own removal steps down.
func TestContractARemovedLeaderStepsDown(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	leader.reconfigure(-1)
	if leader.leads() {
		t.Fatalf("it leads %v", leader.conf)
	}
	if err := leader.node.Propose(nil); !errors.Is(err, raft.ErrProposalDropped) {
		t.Fatalf("it takes proposals: %v", err)
	}
}

// A log tail must be persisted with its commit index. Otherwise a replica may use an obsolete
// configuration, and two leaders commit different entries at one index.
func TestContractALogTailNeedsItsCommitIndex(t *testing.T) {
	for name, keepsCommit := range map[string]bool{"with its commit": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			left, right := partAfterMove(t, keepsCommit)
			if diverged(left, right) == keepsCommit {
				t.Fatalf("1 applied %v\n2 applied %v", left.history, right.history)
			}
		})
	}
}

// partAfterMove moves a group from {1,2,3} to {1,4,5}. 2 and 3 have appended
// all, but applied nothing of it, and restart with their tails. Then the old
// and the new voters cannot hear each other, and both 1 and 2 try to write.
func partAfterMove(t *testing.T, keepsCommit bool) (left, right *member) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	before := map[uint64]*member{2: {at: g.members[2].at}, 3: {at: g.members[3].at}}
	for _, id := range []uint64{4, 5} {
		g.join(id, leader.at, 1, 2, 3)
	}
	// 2 and 3 never hear that leaving the joint configuration is committed.
	g.drop = func(m raftmsg.Message) bool {
		return (m.To == 2 || m.To == 3) && emptyAppend(m) && m.Commit >= 4
	}
	leader.reconfigure(4, 5, -2, -3)
	if leader.joint() || g.members[4].at != leader.at || g.members[2].lastIndex() != leader.at.Index {
		t.Fatalf("the scene is not set: %v, %v", leader.conf, g.members[4].at)
	}

	for _, id := range []uint64{2, 3} {
		kept := g.members[id].kept()
		if !keepsCommit {
			kept.HardState.Commit = before[id].at.Index
		}
		g.resume(id, before[id].at, confOf(1, 2, 3), kept).ready()
	}
	old := func(id uint64) bool { return id == 2 || id == 3 }
	g.drop = func(m raftmsg.Message) bool { return old(m.From) != old(m.To) }
	right = g.members[2]
	_ = right.node.Campaign()
	g.settle()
	leader.propose("left")
	_ = right.node.Propose([]byte("right")) // dropped unless it leads
	g.settle()
	return leader, right
}

// diverged tells whether two members applied different entries at one index.
func diverged(a, b *member) bool {
	for _, x := range a.history {
		for _, y := range b.history {
			if sameIndex(x, y) && x != y {
				return true
			}
		}
	}
	return false
}

// sameIndex tells whether two lines of histories speak of one index.
func sameIndex(a, b string) bool {
	x, _, _ := strings.Cut(a, "/")
	y, _, _ := strings.Cut(b, "/")
	return x == y
}
