package shard

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// alone is one replica of three, with the test in the place of the others.
type alone struct {
	*Replica
	t       *testing.T
	a, b, c ident.PeerID
	now     Instant
	served  []*Read
}

func newAlone(t *testing.T) *alone {
	x := &alone{t: t, a: ident.NewPeerID(1, 1, 1), b: ident.NewPeerID(2, 1, 1), c: ident.NewPeerID(3, 1, 1)}
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(x.a), uint64(x.b), uint64(x.c)}}}
	at := raftlog.Position{Index: 10, Term: 5}
	var err error
	x.Replica, err = NewReplica(Identity{1, 1, x.a}, raftlog.New(1, 1, x.a, at, conf.ConfState, 5), at, conf, 1, false, Config{
		Clock: func() uint64 { return 1 },
		Lease: LeaseConfig{Tick: time.Second, Now: func() Instant { x.now++; return x.now }},
	})
	if err != nil {
		t.Fatal(err)
	}
	return x
}

// turn lets the replica act, applies what is committed, and returns what it says.
func (x *alone) turn() (sent []raftmsg.Message) {
	for range 6 {
		var out Outbox
		x.Ready(&out)
		for _, reply := range out.Replies {
			x.Persisted(reply, &out)
		}
		for _, v := range out.Votes {
			x.VoteRecorded(v.HardState, &out)
		}
		for i := range out.Applies {
			run := &out.Applies[i]
			last := run.Entries[len(run.Entries)-1]
			x.Applied(run, raftlog.Position{Index: last.GetIndex(), Term: last.GetTerm()})
		}
		for _, m := range out.Sends {
			sent = append(sent, m.Message)
		}
		x.served = append(x.served, out.Reads...)
	}
	return sent
}

func (x *alone) hear(m raftmsg.Message) []raftmsg.Message {
	m.To = uint64(x.a)
	x.Step(1, m)
	return x.turn()
}

func (x *alone) ticks(n int) {
	for range n {
		x.Tick()
		x.turn()
	}
}

// lead makes the replica lead in term 6, with its first entry applied and the
// one that names it.
func (x *alone) lead() {
	x.t.Helper()
	x.Campaign()
	x.turn()
	x.hear(raftmsg.Message{Type: raftpb.MsgPreVoteResp, From: uint64(x.c), Term: 6})
	x.hear(raftmsg.Message{Type: raftpb.MsgVoteResp, From: uint64(x.c), Term: 6})
	x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(x.c), Term: 6, Index: 12})
	if !x.Leads() || x.applied != 12 {
		x.t.Fatalf("leads: %v, applied %d", x.Leads(), x.applied)
	}
}

// read asks for a read and returns it with the context of the round that it
// made necessary, if it did.
func (x *alone) read() (q *Read, round []byte) {
	q = &Read{Done: func(*Read) {}}
	x.Read(q)
	for _, m := range x.turn() {
		if m.Type == raftpb.MsgHeartbeat {
			round = m.Context
		}
	}
	return q, round
}

func (x *alone) confirm(round []byte) {
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.c), Term: 6, Context: round})
}

func TestLeaseStartsWhenTheRoundIsSent(t *testing.T) {
	x := newAlone(t)
	x.lead()
	q, round := x.read()
	sent := x.now
	x.now += Instant(5 * time.Second)
	x.confirm(round)
	if len(x.served) != 1 || x.served[0] != q || q.Lease != nil {
		t.Fatalf("a round served %d reads", len(x.served))
	}
	q, _ = x.read()
	if len(x.served) != 2 || q.Lease == nil {
		t.Fatal("a read under a lease waits")
	}
	// Nine ticks, less a fifth.
	if end := sent + Instant(7200*time.Millisecond); !q.Lease.Holds(end-10) || q.Lease.Holds(end) {
		t.Errorf("the lease does not end 7.2 s after the sending")
	}
	x.now = sent + Instant(9*time.Second)
	if q, _ = x.read(); q.Lease != nil || len(x.served) != 2 {
		t.Error("a read is served after the end of the lease")
	}
}

func TestALeaseIsRenewedOnlyWhileReadsCome(t *testing.T) {
	x := newAlone(t)
	x.lead()
	_, round := x.read()
	x.confirm(round)
	if _, round = x.read(); round != nil {
		t.Error("a fresh lease is renewed")
	}
	x.now += Instant(5 * time.Second)
	if x.turn(); x.HasWork() {
		t.Error("a lease is renewed without reads")
	}
	q, round := x.read()
	if q.Lease == nil || round == nil {
		t.Errorf("read under a lease: %v, renewed: %v", q.Lease != nil, round != nil)
	}
	x.confirm(round)
	if _, round = x.read(); round != nil {
		t.Error("the renewal did not count")
	}
}

func TestLeaderTransferEndsTheLeasePermanently(t *testing.T) {
	x := newAlone(t)
	x.lead()
	_, round := x.read()
	x.confirm(round)
	q, _ := x.read()
	x.Fitness().Set(fitness.Stopping)
	x.turn()
	if q.Lease.Holds(x.now) {
		t.Error("what another may be elected against is shown")
	}
	later, round := x.read()
	if later.Lease != nil || round == nil {
		t.Fatal("a new lease is used")
	}
	x.confirm(round)
	if later, _ = x.read(); later.Lease != nil {
		t.Error("a round makes another lease in the term of a transfer")
	}
}

// The lease relies on a follower not voting. A late response to the follower's old vote
// request carries a later term, which makes etcd-raft forget the leader.
func TestLeasePromiseSurvivesAHigherTerm(t *testing.T) {
	x := newAlone(t)
	request := raftmsg.Message{Type: raftpb.MsgVote, From: uint64(x.b), Term: 7, LogTerm: 9, Index: 20}
	votes := func(m raftmsg.Message) bool {
		for _, sent := range x.hear(m) {
			if sent.Type == raftpb.MsgVoteResp && !sent.Reject {
				return true
			}
		}
		return false
	}
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.c), Term: 6, Commit: 10})
	x.hear(raftmsg.Message{Type: raftpb.MsgPreVoteResp, From: uint64(x.b), Term: 7, Reject: true})
	for tick := range 10 {
		if votes(request) {
			t.Fatalf("it votes %d ticks after it heard its leader", tick)
		}
		x.ticks(1)
	}
	if !votes(request) {
		t.Error("it never votes again")
	}
}

// The transfer target may be elected at once.
func TestLeasePromiseDoesNotBlockATransfer(t *testing.T) {
	x := newAlone(t)
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.c), Term: 6, Commit: 10})
	sent := x.hear(raftmsg.Message{
		Type: raftpb.MsgVote, From: uint64(x.b), Term: 7, LogTerm: 9, Index: 20, Context: []byte("CampaignTransfer"),
	})
	if len(sent) == 0 || sent[0].Type != raftpb.MsgVoteResp || sent[0].Reject {
		t.Errorf("it says %v", sent)
	}
}
