package raftlog_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A late response to one read round confirms no later round, even one with the same context. Otherwise a leader that
// was deposed in between would serve a stale read.
func TestContractALateResponseConfirmsNoLaterRead(t *testing.T) {
	g := start(t, 1, 2, 3)
	deposed := g.elect(1)
	var late []raftmsg.Message
	g.drop = func(m raftmsg.Message) bool {
		if m.Type == raftpb.MsgHeartbeatResp && m.From == 3 && len(m.Context) > 0 {
			late = append(late, m)
			return true
		}
		return false
	}
	deposed.read("round")
	if len(deposed.reads) != 1 || len(late) == 0 {
		t.Fatalf("the scene is not set: %v, %v", deposed.reads, late)
	}

	// 1 is cut off without knowing it, and the others go on.
	g.drop = func(m raftmsg.Message) bool { return m.From == 1 || m.To == 1 }
	g.successor(60, 2, 3).propose("new")

	deposed.read("round")
	for _, m := range late {
		deposed.step(m)
	}
	g.settle()
	if len(deposed.reads) != 1 {
		t.Fatalf("the deposed leader served %v", deposed.reads)
	}
}

// Heartbeats carry the number of the term's read rounds, as 8 bytes in little-endian order.
func TestContractHeartbeatsCountTheReadsOfATerm(t *testing.T) {
	g := start(t, 1, 2, 3)
	var counts []string
	g.drop = func(m raftmsg.Message) bool {
		if m.Type == raftpb.MsgHeartbeat && m.To == 3 && len(m.Context) > 0 {
			counts = append(counts, fmt.Sprintf("%x", m.Context))
		}
		return false
	}
	leader := g.elect(1)
	leader.read("first")
	leader.read("second")
	for _, turn := range [][2]uint64{{1, 2}, {2, 1}} {
		g.members[turn[0]].node.TransferLeader(turn[1])
		g.settle()
	}
	leader.read("in a later term")
	if want := []string{"0100000000000000", "0200000000000000", "0100000000000000"}; !slices.Equal(counts, want) {
		t.Fatalf("the heartbeats carry %v, want %v", counts, want)
	}
}

// A leader trusts the context of a heartbeat response, so the product must check it first (P-24).
func TestContractAReadCounterIsTrusted(t *testing.T) {
	g := start(t, 1, 2, 3)
	leader := g.elect(1)
	respond := func(from uint64, context ...byte) {
		leader.step(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: from, To: 1, Term: leader.node.BasicStatus().GetTerm(), Context: context})
	}
	if panicOf(func() { respond(2, 1) }) == "" {
		t.Error("a short context does not panic")
	}
	g.drop = func(raftmsg.Message) bool { return true }
	respond(2, 9, 0, 0, 0, 0, 0, 0, 0)
	leader.read("no follower hears of it")
	respond(3, 0, 0, 0, 0, 0, 0, 0, 0)
	g.settle()
	if len(leader.reads) != 1 {
		t.Errorf("a count from the future has confirmed %d reads", len(leader.reads))
	}
}

// ReadIndex on a replica that does not lead is forwarded to the leader, though
// proposals are not: the transport must drop it.
func TestContractReadsAreForwarded(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.elect(1)
	g.members[2].node.ReadIndex([]byte("forwarded"))
	g.members[2].ready()
	if len(g.net) != 1 || g.net[0].Type != raftpb.MsgReadIndex || g.net[0].To != 1 {
		t.Fatalf("on the wire is %v", g.net)
	}
}

// A round that is open when its leader steps down is never answered, nor said
// to have failed: reads need a time-out of their own.
func TestContractAReadIsLostAtStepDown(t *testing.T) {
	g := start(t, 1, 2, 3)
	former := g.elect(1)
	g.drop = func(m raftmsg.Message) bool { return m.From == 1 || m.To == 1 }
	former.read("lost")
	g.successor(60, 2, 3)
	g.drop = nil
	g.tick(50, 1, 2, 3)
	if former.leads() || len(former.reads) != 0 {
		t.Fatalf("it leads: %v, it was answered %v", former.leads(), former.reads)
	}
}

// A new leader answers no read before an entry of its own term is committed:
// it may lack the commit index of the one before.
func TestContractAReadWaitsForTheTermsFirstEntry(t *testing.T) {
	g := start(t, 1, 2, 3)
	g.drop = func(m raftmsg.Message) bool { return m.Type == raftpb.MsgAppResp }
	leader := g.elect(1)
	leader.read("early")
	if len(leader.reads) != 0 {
		t.Fatalf("it was answered: %v", leader.reads)
	}
	g.drop = nil
	g.tick(3, 1, 2, 3)
	if len(leader.reads) != 1 || leader.reads[0].Index != leader.at.Index {
		t.Fatalf("it was answered %v at %d", leader.reads, leader.at.Index)
	}
}

// The only voter answers a read at once.
func TestContractASingleVoterReadsAlone(t *testing.T) {
	g := start(t, 1)
	leader := g.elect(1)
	leader.read("alone")
	if len(leader.reads) != 1 {
		t.Fatalf("it was answered %v", leader.reads)
	}
}

// ReadOnlyLeaseBased is not used: with perfect clocks, a leader that was cut
// off still serves reads when another one has committed a write.
func TestContractEtcdLeasesServeStaleReads(t *testing.T) {
	stale := 0
	for seed := range uint64(20) {
		g := start(t)
		cryptotest.SetGlobalRandom(t, seed+1)
		g.change = func(c *raft.Config) { c.ReadOnlyOption = raft.ReadOnlyLeaseBased }
		for _, id := range []uint64{1, 2, 3} {
			g.join(id, raftlog.Position{Index: 1, Term: 1}, 1, 2, 3)
		}
		if staleLeaseRead(g) {
			stale++
		}
	}
	if stale == 0 {
		t.Fatal("no stale read in 20 runs: look at leases of etcd-raft again")
	}
	t.Logf("%d of 20 runs served a stale read", stale)
}

// staleLeaseRead cuts leader 1 off right after it made sure of its quorum, and
// tells whether it serves a read once another one has committed a write.
func staleLeaseRead(g *group) bool {
	former := g.elect(1)
	g.tick(11, 1, 2, 3)
	g.drop = func(m raftmsg.Message) bool { return m.From == 1 || m.To == 1 }
	for range 30 {
		g.tick(1, 1, 2, 3)
		for _, id := range []uint64{2, 3} {
			next := g.members[id]
			if !next.leads() || !former.leads() {
				continue
			}
			next.propose("new")
			former.read("stale")
			return len(former.reads) > 0 && former.reads[0].Index < next.at.Index
		}
	}
	return false
}
