package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// newSettling is a leader that waits for a majority's syncs. Both followers have its whole log, which ends at 12.
func newSettling(t *testing.T) *alone {
	x := newReplicating(t)
	x.config.Quickest, x.config.LogInMemory = &QuickestStores{}, true
	x.config.AwaitsMajority = func() bool { return true }
	return x
}

// awaitedPut returns what is sent for a client's write.
func (x *alone) awaitedPut() []raftmsg.Message {
	p := putProposal()
	p.Awaited = true
	x.Propose(p)
	return x.turn()
}

// reportSync lets a follower acknowledge the whole log, and report it as synced.
func (x *alone) reportSync(from ident.PeerID) []raftmsg.Message {
	sent := x.acknowledge(from)
	x.syncLag.Reported(1, from, x.a, x.log.Last().Index)
	return append(sent, x.turn()...)
}

// expectSent checks who gets appends, and who requests for syncs, which have no type.
func (x *alone) expectSent(sent []raftmsg.Message, appends, requests []ident.PeerID) {
	x.t.Helper()
	gotAppends, gotRequests := receivers(sent, raftpb.MsgApp), receivers(sent, 0)
	slices.Sort(gotAppends)
	if !slices.Equal(gotAppends, appends) || !slices.Equal(gotRequests, requests) {
		x.t.Fatalf("appends go to %v and requests to %v, want %v and %v", gotAppends, gotRequests, appends, requests)
	}
}

func TestOneFollowerSyncsUntilTheNextTickAndTheOtherThenGetsOneAppend(t *testing.T) {
	x := newSettling(t)
	both, onlyC := []ident.PeerID{x.b, x.c}, []ident.PeerID{x.c}
	x.expectSent(x.awaitedPut(), both, both)
	x.expectSent(x.reportSync(x.c), nil, nil)
	x.expectSent(x.reportSync(x.b), nil, nil)
	for range 3 {
		x.expectSent(x.awaitedPut(), onlyC, onlyC)
		if !x.syncLag.delaysTransfer() {
			t.Error("a transfer would not wait for the report")
		}
		x.expectSent(x.reportSync(x.c), nil, nil)
	}
	if got := x.syncLag.SyncedByFollowers(); got != 16 || x.syncLag.delaysTransfer() {
		t.Errorf("the followers have synced %d, want 16", got)
	}
	sent := x.tick()
	x.expectSent(sent, []ident.PeerID{x.b}, nil)
	if m := sent[slices.IndexFunc(sent, func(m raftmsg.Message) bool { return m.Type == raftpb.MsgApp })]; m.Index != 13 || len(m.Entries) != 3 || m.Commit != 16 {
		t.Errorf("the spared follower gets %v", m)
	}
}

func TestAFollowerThatStopsSyncingDelaysOneWriteByOneTick(t *testing.T) {
	x := newSettling(t)
	both, onlyC := []ident.PeerID{x.b, x.c}, []ident.PeerID{x.c}
	x.config.Quickest.noteSyncing([2]ident.PeerID{x.b, x.c}, x.c) // by another shard
	x.expectSent(x.awaitedPut(), onlyC, onlyC)
	x.expectSent(x.tick(), []ident.PeerID{x.b}, both)
	x.reportSync(x.b)
	for range 3 {
		x.config.Quickest.noteSyncing([2]ident.PeerID{x.b, x.c}, x.c)
		x.expectSent(x.awaitedPut(), both, both)
		x.reportSync(x.b)
		x.tick()
	}
}

func TestAnAskedFollowerLearnsOfTheCommitAtOnceIfItCannotCommitEarly(t *testing.T) {
	x := newSettling(t)
	x.config.LogInMemory = false
	x.config.Quickest.noteSyncing([2]ident.PeerID{x.b, x.c}, x.c)
	x.awaitedPut()
	if sent := x.acknowledge(x.c); len(sent) != 1 || sent[0].To != uint64(x.c) || sent[0].Commit != 13 {
		t.Errorf("the commit sends %v", sent)
	}
}

func TestAnAppendCommitsEarlyOnlyIfLeaderAndFollowerAreCertainToBeAMajority(t *testing.T) {
	for name, c := range map[string]struct {
		before func(x *alone)
		early  bool
	}{
		"three voters":  {func(*alone) {}, true},
		"a log on disk": {func(x *alone) { x.config.LogInMemory = false }, false},
		"five voters":   {func(x *alone) { x.conf.Voters = append(x.conf.Voters, 98, 99) }, false},
		"joint":         {func(x *alone) { x.conf.VotersOutgoing = x.conf.Voters }, false},
		"a change in the same turn": {func(x *alone) {
			x.propose(raftmsg.ConfChangeV2{Changes: []raftmsg.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode, NodeID: 99}}})
		}, false},
		"a boundary in the same turn": {func(x *alone) { x.Propose(&fsm.Proposal{Command: command.MajorityOn.Command()}) }, false},
	} {
		x := newSettling(t)
		c.before(x)
		if early := slices.ContainsFunc(x.awaitedPut(), func(m raftmsg.Message) bool { return m.Commit > 12 }); early != c.early {
			t.Errorf("%s: commits early: %v", name, early)
		}
	}

	x := newSettling(t)
	x.awaitedPut()
	old := raftmsg.Message{Type: raftpb.MsgApp, To: uint64(x.b), Term: 6, Index: 8, Commit: 8}
	old.Entries = []*raftpb.Entry{new(raftmsg.Entry{Index: 9, Term: 5}).Raft()}
	if x.commitEarly(&old); old.Commit != 8 {
		t.Error("an entry of an earlier term commits early")
	}
}

func TestTheVotersChangeOneSettledStepAtATime(t *testing.T) {
	x := newSettling(t)
	remove := func(peers ...ident.PeerID) (changes []raftmsg.ConfChangeSingle) {
		for _, p := range peers {
			changes = append(changes, raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: uint64(p)})
		}
		return changes
	}
	x.conf.Index = 12
	x.Durable(12)
	if x.checkSettledChange(remove(x.b)) == nil {
		t.Error("a voter may leave although no follower has synced the previous change")
	}
	x.reportSync(x.c)
	if one, two := x.checkSettledChange(remove(x.b)), x.checkSettledChange(remove(x.b, x.c)); one != nil || two == nil {
		t.Errorf("removing one voter: %v; two: %v", one, two)
	}
}
