package shard

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Spill is a replica's cache of committed entries that have left memory (R43). Its methods only queue work for the
// store. A Spill may lose entries at any time. A follower that needs them then gets a snapshot.
type Spill interface {
	// Append adds the entries that have just left memory.
	Append(raftlog.Slice)
	// Trim says that no member needs the entries up to the given index.
	Trim(index uint64)
	// Read asks for some entries that follow an index. The store answers each call, in a later
	// turn, with CatchUps.SendSpilled.
	Read(to ident.PeerID, after uint64)
}

// Spilling decides what a replica's Spill holds. Followers spill too, because one of them may be the leader by the
// time a lagging member comes back.
type Spilling struct {
	replica *Replica
	files   Spill // nil if the store does not spill entries
	// holding says that entries were appended since the spill was last emptied.
	holding bool
	// abandoned says that the lagging member needs a snapshot anyway, so spilling further entries is useless. The
	// flag is cleared when a snapshot begins, or when all members have passed the index in the field abandonedAt.
	abandoned   bool
	abandonedAt uint64
}

// Spilling returns the part of the replica that spills entries.
func (r *Replica) Spilling() *Spilling { return &r.spill }

func (s *Spilling) accepts() bool { return s.files != nil && !s.abandoned }

// Use gives the replica a Spill, in which it keeps the entries that a lagging member needs.
func (s *Spilling) Use(files Spill) { s.files = files }

// compactTo calls raftlog.Log.CompactTo, and spills the dropped entries if a member still needs them. Apart from a
// snapshot install, this is the only way in which entries leave memory.
func (s *Spilling) compactTo(keep int, floor uint64) {
	r := s.replica
	before := r.log.All()
	r.log.CompactTo(keep, floor)
	dropped := before.UpTo(r.LogBase())
	if len(dropped.Entries) > 0 && s.accepts() && s.memberNeeds(r.LogBase()) {
		s.files.Append(dropped)
		s.holding = true
	}
}

// memberNeeds reports whether a member may still ask for the entry at the given index.
//
// A member may ask even for an entry that all members have acknowledged lately, because after a power failure it
// resumes from its last sync. But a healthy group must not spill. Such an entry therefore counts as needed only if
// the slowest member lacks most of the log after that entry.
func (s *Spilling) memberNeeds(index uint64) bool {
	r := s.replica
	matched := min(r.replicated.index, r.sending.reserved(), r.log.Last().Index)
	if index > matched {
		return true
	}
	return index > r.replicated.synced() && r.log.Last().Index-matched > matched-index
}

// Trim frees the spilled entries that no member needs any more.
func (s *Spilling) Trim() {
	r := s.replica
	if r.replicated.index > s.abandonedAt {
		s.abandoned = false
	}
	switch {
	case !s.holding:
	case s.memberNeeds(r.LogBase()):
		s.files.Trim(min(r.replicated.synced(), r.sending.reserved()))
	default:
		s.Clear()
	}
}

// Clear frees all spilled entries.
func (s *Spilling) Clear() {
	if s.holding {
		s.files.Trim(s.replica.LogBase())
		s.holding = false
	}
}

// Abandon frees all spilled entries, and spills no more for the member that lags now.
func (s *Spilling) Abandon() {
	s.Clear()
	s.abandoned = true
	s.abandonedAt = s.replica.replicated.index
}
