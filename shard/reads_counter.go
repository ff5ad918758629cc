package shard

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// readCounter is the newest read counter that this replica has sent as leader.
//
// etcd-raft counts the read rounds of a term. While a round is unconfirmed, its heartbeats carry that count in
// Message.Context, as 8 bytes. A follower returns the context unread, and thereby confirms all rounds up to the count.
// So leaders and followers need not agree on the format: etcd-raft 3.6 sends the round's ID instead (R12).
//
// The count starts again in each term. That is safe, because a response has the term of its heartbeat, Raft ignores
// responses of earlier terms, and no replica leads a term twice.
type readCounter struct{ term, count uint64 }

// readCounterOf returns the counter in a heartbeat or its response, or false if the context is not a counter.
func readCounterOf(m *raftmsg.Message) (readCounter, bool) {
	if len(m.Context) != 8 {
		return readCounter{}, false
	}
	return readCounter{term: m.Term, count: binary.LittleEndian.Uint64(m.Context)}, true
}

// send is called for each message that Raft produces for a peer.
func (c *readCounter) send(m *raftmsg.Message) {
	if sent, ok := readCounterOf(m); ok && m.Type == raftpb.MsgHeartbeat {
		*c = sent
	}
}

// dropUnsent removes the context from a heartbeat response, unless this replica has sent that context in the
// response's term. etcd-raft trusts the context. It would panic on a short one, and would let a high count confirm
// future rounds (P-24).
func (c *readCounter) dropUnsent(m *raftmsg.Message) {
	if m.Type != raftpb.MsgHeartbeatResp {
		return
	}
	if got, ok := readCounterOf(m); !ok || got.term != c.term || got.count > c.count {
		m.Context = nil
	}
}

// isAnsweredBy reports whether a heartbeat response confirms the newest read round.
func (c *readCounter) isAnsweredBy(m *raftmsg.Message) bool {
	got, ok := readCounterOf(m)
	return ok && got == *c
}
