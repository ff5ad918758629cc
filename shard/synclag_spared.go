package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// sparedAppend collects the appends for the follower that is not asked for syncs, and sends them as one when it is
// asked again, which is at the next tick at the latest (R98). The other follower must sync each entry anyway, so its
// acknowledgement commits the entry in time. To Raft this is only a slow network.
type sparedAppend struct {
	held raftmsg.Message
	// parts counts the appends with entries that "held" consists of, and is zero if none is held.
	parts, bytes int
}

// continues reports whether the append m begins where the held one ends.
func (s *sparedAppend) continues(m *raftmsg.Message) bool {
	return m.Term == s.held.Term && m.Index == s.held.Index+uint64(len(s.held.Entries))
}

// spares reports whether it has taken over the message. If not, it has sent whatever must precede the message.
func (r *Replica) spares(m *raftmsg.Message, out *Outbox) bool {
	s := &r.sparedAppend
	if m.Type != raftpb.MsgApp {
		return false
	}
	size := m.Size()
	fits := r.maySpare(m.To) && s.bytes+size <= maxSparedBytes && s.parts < maxSparedParts
	if s.parts > 0 && m.To == s.held.To && fits && s.continues(m) {
		s.held.Entries, s.held.Commit = append(s.held.Entries, m.Entries...), m.Commit
		if len(m.Entries) > 0 {
			s.parts, s.bytes = s.parts+1, s.bytes+size
		}
		return true
	}
	if m.To == s.held.To || fits {
		r.sendSpared(out)
	}
	if !fits || len(m.Entries) == 0 {
		return false
	}
	*s = sparedAppend{held: *m, parts: 1, bytes: size}
	s.held.Entries = slices.Clip(m.Entries) // They may be those of the log.
	return true
}

func (r *Replica) maySpare(peer uint64) bool {
	return ident.PeerID(peer) == r.syncLag.requests.spared && !r.commitIsUrgent() && !r.departure.transferring()
}

// sparedIsDue reports whether an append is held for a follower that must now get it.
func (r *Replica) sparedIsDue() bool {
	return r.sparedAppend.parts > 0 && !r.maySpare(r.sparedAppend.held.To)
}

func (r *Replica) sendSpared(out *Outbox) {
	if s := r.sparedAppend; s.parts > 0 {
		r.sparedAppend = sparedAppend{}
		r.transmit(s.held, out)
	}
}
