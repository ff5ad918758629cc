package store

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// handoverSink is a network that keeps the last MsgTimeoutNow.
type handoverSink struct {
	Network
	message raftmsg.Message
}

func (s *handoverSink) Send(_ ident.StoreID, envelopes []transport.Envelope) int {
	for i := range envelopes {
		if m := envelopes[i].Message; m.Type == raftpb.MsgTimeoutNow {
			s.message = m
		}
	}
	return 0
}

// handOver returns the message with which the rig's leader would end a transfer.
func (x *txnRig) handOver() raftmsg.Message {
	sink, w := &handoverSink{Network: x.Store.config.Network}, x.workers[0]
	x.Store.config.Network = sink
	w.out.Sends = append(w.out.Sends, shard.Message{Shard: 1, Message: raftmsg.Message{Type: raftpb.MsgTimeoutNow}})
	w.dispatch()
	return sink.message
}

// newSuccessor has the keys of a cache but has seen no use of them, until it gets the message.
func newSuccessor(t *testing.T, m raftmsg.Message, names ...string) *txnRig {
	x := newTxnRig(t)
	for _, name := range names {
		x.must(putCall(inCache(name), "value"))
	}
	id := x.handle().raft.Identity()
	m.To = uint64(id.Peer)
	x.Deliver([]transport.Envelope{{Shard: 1, Generation: id.Generation, To: id.Peer, Message: m}})
	x.settle()
	return x
}

func TestTransfersOfLeadershipKeepTheHotKeys(t *testing.T) {
	names := []string{"hot", "later", "cold", "colder"}
	first := newCacheRig(t, names...)
	first.later(getCall(inCache("hot")))
	first.nowMs += 30_000 // longer than the successors have run
	second := newSuccessor(t, first.handOver(), names...)
	second.later(getCall(inCache("later")))
	third := newSuccessor(t, second.handOver(), names...)
	third.must(evictCall(2))
	third.wantKeys("hot", "later")
}

func TestAnAbsentOrUnreadableHandoverIsIgnored(t *testing.T) {
	if m := newTxnRig(t).handOver(); m.Type != raftpb.MsgTimeoutNow || m.Context != nil {
		t.Errorf("a shard without a cache sends %v", m)
	}
	for _, handover := range []string{"", "\x02\x01a\x00", "\x01", "\x01\x09a", "\x01\x00uses without a cache"} {
		x := newSuccessor(t, raftmsg.Message{Type: raftpb.MsgTimeoutNow, Context: []byte(handover)})
		if x.recency.current.Load() != nil {
			t.Errorf("%q makes the store track a cache", handover)
		}
	}
}
