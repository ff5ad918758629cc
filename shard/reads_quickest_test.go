package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// newReading is a leader without leases whose next tick brings no periodic heartbeat.
func newReading(t *testing.T, quickest *QuickestStores) *alone {
	x := newReplicating(t)
	x.lease = leasing{}
	x.config.Quickest = quickest
	return x
}

// expectRound reads, checks who is asked, and returns the context of the round.
func (x *alone) expectRound(asked ...ident.PeerID) []byte {
	x.t.Helper()
	x.Read(&Read{Done: func(*Read) {}})
	sent := x.turn()
	if to := receivers(sent, raftpb.MsgHeartbeat); !slices.Equal(to, asked) {
		x.t.Fatalf("the round goes to %v, want %v", to, asked)
	}
	return sent[0].Context
}

func (x *alone) confirmBy(round []byte, followers ...ident.PeerID) {
	for _, from := range followers {
		x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(from), Term: 6, Context: round})
	}
}

func TestReadsAskTheQuickestFollowerUntilTheNextTick(t *testing.T) {
	var quickest QuickestStores
	x, neighbour := newReading(t, &quickest), newReading(t, &quickest)
	x.confirmBy(x.expectRound(x.b, x.c), x.c, x.b)
	x.confirmBy(x.expectRound(x.c), x.c)
	neighbour.expectRound(x.c)
	if sent := x.tick(); len(sent) > 0 || len(x.served) != 2 || len(neighbour.served) != 0 {
		t.Fatalf("%d and %d reads are served, and the tick sends %v", len(x.served), len(neighbour.served), sent)
	}
	quickest.Tick()
	x.confirmBy(x.expectRound(x.b, x.c), x.b, x.c)
	x.expectRound(x.b)
}

func TestASilentFollowerDelaysOneRoundByOneTick(t *testing.T) {
	var quickest QuickestStores
	x := newReading(t, &quickest)
	followers := [2]ident.PeerID{x.b, x.c}
	quickest.note(followers, x.c)
	round := x.expectRound(x.c)
	if sent := x.tick(); len(sent) != 1 || sent[0].To != uint64(x.b) || !slices.Equal(sent[0].Context, round) {
		t.Fatalf("the tick sends %v, want the round for the other follower", sent)
	}
	x.confirmBy(round, x.b)
	for range 3 {
		quickest.note(followers, x.c) // by another shard
		x.confirmBy(x.expectRound(x.b, x.c), x.b)
	}
	if len(x.served) != 4 {
		t.Errorf("%d reads are served", len(x.served))
	}
}

func TestALateResponseMakesNoFollowerTheQuickest(t *testing.T) {
	var quickest QuickestStores
	x := newReading(t, &quickest)
	first := x.expectRound(x.b, x.c)
	x.confirmBy(first, x.b)
	quickest.Tick()
	second := x.expectRound(x.b, x.c)
	x.confirmBy(first, x.c)
	x.confirmBy(second, x.b)
	x.expectRound(x.b)
}
