package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// newReplicating is a leader whose followers have its whole log and know that it is committed. Its
// next heartbeat is due at the second tick, and may be omitted.
func newReplicating(t *testing.T) *alone {
	x := newAlone(t)
	x.lead()
	x.acknowledge(x.b)
	x.ticks(2)
	return x
}

// acknowledge lets followers confirm the whole log.
func (x *alone) acknowledge(followers ...ident.PeerID) (sent []raftmsg.Message) {
	for _, from := range followers {
		sent = append(sent, x.hear(raftmsg.Message{Type: raftpb.MsgAppResp, From: uint64(from), Term: 6, Index: x.log.Last().Index})...)
	}
	return sent
}

func (x *alone) put() []raftmsg.Message {
	x.Propose(putProposal())
	return x.turn()
}

func (x *alone) tick() []raftmsg.Message {
	x.Tick()
	return x.turn()
}

// receivers lists who gets a message of a type.
func receivers(sent []raftmsg.Message, of raftpb.MessageType) (to []ident.PeerID) {
	for _, m := range sent {
		if m.Type == of {
			to = append(to, ident.PeerID(m.To))
		}
	}
	return to
}

func TestCommitIndexTravelsWithTheNextHeartbeat(t *testing.T) {
	x := newReplicating(t)
	x.put()
	if sent := slices.Concat(x.acknowledge(x.b, x.c), x.tick()); len(sent) > 0 {
		t.Fatalf("before the heartbeat it sends %v", sent)
	}
	sent := x.tick()
	if len(sent) != 2 || len(receivers(sent, raftpb.MsgHeartbeat)) != 2 || sent[0].Commit != 13 || sent[1].Commit != 13 {
		t.Errorf("it sends %v, want two heartbeats with commit index 13", sent)
	}
}

func TestCommitIndexDoesNotWaitForAnOmittedHeartbeat(t *testing.T) {
	x := newReplicating(t)
	x.tick()
	x.put()
	if sent := slices.Concat(x.acknowledge(x.b, x.c), x.tick()); len(sent) > 0 {
		t.Fatalf("at the first tick it sends %v", sent)
	}
	if sent := x.tick(); len(sent) != 2 || sent[0].Commit != 13 || sent[1].Commit != 13 {
		t.Errorf("at the second tick it sends %v, want commit index 13 for both followers", sent)
	}
}

func TestHeartbeatIsOmittedOnlyAfterAnAcknowledgedAppend(t *testing.T) {
	x := newReplicating(t)
	x.tick()
	x.put()
	x.acknowledge(x.b)
	if to := receivers(x.tick(), raftpb.MsgHeartbeat); !slices.Equal(to, []ident.PeerID{x.c}) {
		t.Errorf("heartbeats go to %v, want only the follower that has not responded", to)
	}
	x.tick()
	x.acknowledge(x.c) // late: it shows nothing about the last tick
	if to := receivers(x.tick(), raftpb.MsgHeartbeat); len(to) != 2 {
		t.Errorf("the next heartbeats go to %v, want both followers", to)
	}
}

func TestReadRoundReachesFollowersThatNeedNoHeartbeat(t *testing.T) {
	x := newReplicating(t)
	x.put()
	x.acknowledge(x.b, x.c)
	x.tick()
	if _, round := x.read(); round == nil {
		t.Error("the round was not sent")
	}
}

// Both appends are lost. A heartbeat then has the same commit index as the probe, but cannot reveal the gap.
func TestReadRoundDoesNotDiscardAProbe(t *testing.T) {
	x := newReplicating(t)
	x.put()
	x.ticks(2)
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.b), Term: 6})
	if _, round := x.read(); round == nil {
		t.Fatal("the round was not sent")
	}
	if to := receivers(x.tick(), raftpb.MsgApp); !slices.Equal(to, []ident.PeerID{x.b}) {
		t.Errorf("probes go to %v, want %v", to, x.b)
	}
}

// Follower b loses a whole window of appends. Each read round then brings a probe with a newer commit index.
func TestProbesAreSentUnderReadsAndWrites(t *testing.T) {
	x := newReplicating(t)
	for range maxInflight {
		x.put()
		x.acknowledge(x.c)
	}
	probes := 0
	for range 2 * MaxAgeTicks {
		sent := slices.Concat(x.put(), x.acknowledge(x.c))
		sent = append(sent, x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.b), Term: 6})...)
		sent = append(sent, x.tick()...)
		for _, to := range receivers(sent, raftpb.MsgApp) {
			if to == x.b {
				probes++
			}
		}
	}
	if probes < 2 {
		t.Errorf("%d probes in four ticks, want one at every second tick", probes)
	}
}

func TestBusyFollowersLearnTheReplicatedIndex(t *testing.T) {
	x, follower := newReplicating(t), newAlone(t)
	var heartbeats []ident.PeerID
	for range 2 * keptHeartbeatEvery * x.config.HeartbeatTicks {
		follower.hear(x.put()[0])
		x.acknowledge(x.b, x.c)
		heartbeats = append(heartbeats, receivers(x.tick(), raftpb.MsgHeartbeat)...)
	}
	if got, want := follower.replicated.index, x.log.Last().Index-1; got != want {
		t.Errorf("by appends a follower knows %d, want %d", got, want)
	}
	if want := []ident.PeerID{x.b, x.c, x.b, x.c}; !slices.Equal(heartbeats, want) {
		t.Errorf("the kept heartbeats go to %v, want %v", heartbeats, want)
	}
	known := follower.replicated.index
	follower.hear(raftmsg.Message{Type: raftpb.MsgApp, From: uint64(x.b), Term: 7})
	if follower.replicated.index != known {
		t.Errorf("an append without the index changed the index to %d", follower.replicated.index)
	}
}
