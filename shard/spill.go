package shard

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Spill is a replica's disk cache of committed entries that have left memory (R43). Its methods return at once, and
// the store does the I/O later. A Spill may lose entries at any time. A follower that needs a lost entry gets a
// snapshot instead.
type Spill interface {
	// Append adds the entries that have just left memory.
	Append(raftlog.Slice)
	// Trim frees the spilled entries up to the given index, which no member needs any more.
	Trim(index uint64)
	// Read asks the store to read spilled entries after the given index, for the given follower. It does not wait.
	// The store later calls CatchUps.SendSpilled once for each Read.
	Read(to ident.PeerID, after uint64)
}

// Spilling decides which old log entries a replica saves to disk for lagging members, and when it deletes them.
// Followers spill too, because one of them may be the leader by the time a lagging member comes back.
type Spilling struct {
	replica *Replica
	files   Spill // nil if the store does not spill entries
	// holding is set if entries have been spilled since the spill was last emptied.
	holding bool
	// "abandoned" is true if spilling has stopped, because the slowest member will need a snapshot anyway.
	// abandonedAt is that member's last log index at the time. Spilling resumes when the replica starts to send a
	// snapshot, or when all members have passed abandonedAt.
	abandoned   bool
	abandonedAt uint64
}

// Spilling returns the part of the replica that spills entries.
func (r *Replica) Spilling() *Spilling { return &r.spill }

func (s *Spilling) accepts() bool { return s.files != nil && !s.abandoned }

// Use gives the replica a Spill, in which it keeps the entries that a lagging member needs.
func (s *Spilling) Use(files Spill) { s.files = files }

// compactTo drops the oldest log entries until the log fits into "keep" bytes. Entries after the index "floor" always
// stay. The dropped entries are spilled if a member still needs them. All log compaction goes through this method,
// except for snapshot installs.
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

// memberNeeds reports whether the entry at the given index should be spilled, because a member may still ask for it.
// There are two cases:
//   - Some member has not acknowledged the entry.
//   - All members have acknowledged the entry, but one of them lags, and could still lose it in a power failure.
//
// Here a member lags if it has got less than halfway from the entry to the log's end. Without this condition, even a
// healthy group would spill.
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

// Abandon frees all spilled entries and stops spilling, so the lagging member will need a snapshot. Spilling resumes
// when a snapshot begins, or when that member makes progress.
func (s *Spilling) Abandon() {
	s.Clear()
	s.abandoned = true
	s.abandonedAt = s.replica.replicated.index
}
