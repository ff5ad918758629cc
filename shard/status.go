package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Status is a point-in-time description of a replica.
type Status struct {
	Identity
	Term    uint64
	Leader  ident.PeerID // 0 if the replica knows no leader
	Commit  uint64
	Applied uint64
	// LastIndex is the index of the last entry in the log.
	LastIndex uint64
	// Durable is the applied index that survives a power failure.
	Durable  uint64
	LogBytes int
	Conf     fsm.Configuration
	// Changing says that the log holds a membership change that is not applied yet.
	Changing bool
	// ConfInLog is the index of the newest membership change that was appended to the log. Only placement drivers of
	// the releases 0.1 and 0.2 need it.
	ConfInLog uint64
	// Removed says that the replica has left the group. Retired says that the replica ignores all input, and no
	// longer votes.
	Removed, Retired bool
	// Followers are the other members, as this leader knows them.
	Followers []Follower
	// NeedsSnapshot lists the followers that are so far behind that the entries they need have left the leader's
	// memory. A follower stays listed until it has caught up.
	NeedsSnapshot []ident.PeerID
}

// Follower is the replication progress of another member.
type Follower struct {
	Peer ident.PeerID
	// Match is the last index that the follower is known to have in its log.
	Match uint64
	// Active says that the leader has heard from the follower lately.
	Active bool
	// SlowsWrites says that the leader slows writers so that this follower can catch up.
	SlowsWrites bool
}

// Leads reports whether the replica believes that it is the leader.
func (r *Replica) Leads() bool { return r.leaderTerm != 0 }

// LeaderTerm returns the term in which the replica leads, or 0.
func (r *Replica) LeaderTerm() uint64 { return r.leaderTerm }

// Identity returns the replica's shard, generation and ID.
func (r *Replica) Identity() Identity { return Identity{r.shard, r.generation, r.id} }

// Term returns the newest term that the replica knows of.
func (r *Replica) Term() uint64 { return r.node.BasicStatus().Term }

// LogBytes is the memory that the log's entries take.
func (r *Replica) LogBytes() int { return r.log.Bytes() }

// Image returns the replica's whole Raft log, as one record to write to a log file.
func (r *Replica) Image() raftlog.Frame { return r.log.Image() }

// Tail returns the hard state and the entries after an applied position.
func (r *Replica) Tail(applied raftlog.Position) (raftmsg.HardState, []*raftpb.Entry) {
	return r.log.Tail(applied)
}

// Unapplied returns the entries that the replica has not seen applied, committed or not, and the position that they
// follow. The slice is valid until the log changes.
func (r *Replica) Unapplied() (after raftlog.Position, entries []*raftpb.Entry) {
	after = r.log.Base()
	_, entries = r.log.Tail(after)
	for len(entries) > 0 && entries[0].GetIndex() <= r.applied {
		after, entries = raftlog.Position{Index: entries[0].GetIndex(), Term: entries[0].GetTerm()}, entries[1:]
	}
	return after, entries
}

// Perishable reports whether some applied entries are not durable yet.
func (r *Replica) Perishable() bool { return r.applied > r.durable }

// AwaitsSync reports whether some committed entries are not durably applied yet.
func (r *Replica) AwaitsSync() bool { return r.log.HardState().Commit > r.durable }

// LogBase is the index up to which the log has been compacted.
func (r *Replica) LogBase() uint64 { return r.log.Base().Index }

// SameRoles reports whether term, leader and members are still those of an earlier status.
func (r *Replica) SameRoles(s *Status) bool {
	return s.Term == r.log.HardState().Term && s.Leader == r.leader && s.Conf.Index == r.conf.Index && s.Retired == r.retired
}

// Status describes the replica.
func (r *Replica) Status() Status {
	basic := r.node.BasicStatus()
	s := Status{
		Identity: r.Identity(),
		Term:     basic.Term,
		Leader:   ident.PeerID(basic.Lead),
		Commit:   basic.Commit,
		Applied:  r.applied,
		Durable:  min(r.durable, r.applied),
		Changing: r.changing(),
		Removed:  r.removed,
		Retired:  r.retired,
		LogBytes: r.log.Bytes(),
		Conf:     r.conf,

		LastIndex: r.log.Last().Index,
		ConfInLog: max(r.confInLog, r.conf.Index),
	}
	if r.removed {
		s.Leader = 0
	}
	if r.leaderTerm != 0 {
		r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			if id == uint64(r.id) {
				return
			}
			c := r.catchUps.of(id)
			catchesUp := c != nil && !c.isDone(&p)
			s.Followers = append(s.Followers, Follower{
				Peer: ident.PeerID(id), Match: p.Match, Active: p.RecentActive, SlowsWrites: catchesUp && c.pace.slows(),
			})
			// Keep a follower in NeedsSnapshot while it is catching up, even if RecentActive is false. Raft clears
			// that flag at each quorum check, so the follower would otherwise keep dropping out of the list.
			if catchesUp || (p.RecentActive && p.Next <= r.log.Base().Index) {
				s.NeedsSnapshot = append(s.NeedsSnapshot, ident.PeerID(id))
			}
		})
	}
	return s
}
