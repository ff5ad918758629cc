package shard

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Spill is a replica's cache of committed entries that have left memory (R43). Its methods only
// queue work for the store. It may lose entries at any time, which costs a snapshot.
type Spill interface {
	// Append adds the entries that have just left memory.
	Append(raftlog.Slice)
	// Trim says that no member needs the entries up to index.
	Trim(index uint64)
	// Read asks for some entries that follow an index. The store answers each call, in a later
	// turn, with Replica.SendSpilled.
	Read(to ident.PeerID, after uint64)
}

// spilling is the state of a replica's Spill. Followers spill too, because they may lead by the
// time that the member returns.
type spilling struct {
	files Spill // nil if the store has none
	// holding says that entries were appended since the spill was last emptied.
	holding bool
	// abandoned says that the lagging member needs a snapshot anyway, so that further entries are of
	// no use. That ends when a snapshot begins, or when the replicated index passes abandonedAt.
	abandoned   bool
	abandonedAt uint64
}

func (s *spilling) accepts() bool { return s.files != nil && !s.abandoned }

// UseSpill makes the replica keep the entries that a lagging member needs.
func (r *Replica) UseSpill(s Spill) { r.spill.files = s }

// compactTo is the only way in which entries leave memory, apart from a snapshot.
func (r *Replica) compactTo(keep int, floor uint64) {
	before := r.log.All()
	r.log.CompactTo(keep, floor)
	dropped := before.UpTo(r.LogBase())
	if len(dropped.Entries) > 0 && r.spill.accepts() && r.memberNeeds(r.LogBase()) {
		r.spill.files.Append(dropped)
		r.spill.holding = true
	}
}

// memberNeeds reports whether a member may still ask for the entry at index.
//
// That includes entries which all members have acknowledged lately, because one that has lost power
// resumes from its last sync. A healthy group must not spill those, so they count only if the
// slowest member lacks most of the log from there on.
func (r *Replica) memberNeeds(index uint64) bool {
	matched := min(r.replicated.index, r.sending.reserved(), r.log.Last().Index)
	if index > matched {
		return true
	}
	return index > r.replicated.synced() && r.log.Last().Index-matched > matched-index
}

// TrimSpill frees the spilled entries that no member needs any more.
func (r *Replica) TrimSpill() {
	if r.replicated.index > r.spill.abandonedAt {
		r.spill.abandoned = false
	}
	switch {
	case !r.spill.holding:
	case r.memberNeeds(r.LogBase()):
		r.spill.files.Trim(min(r.replicated.synced(), r.sending.reserved()))
	default:
		r.ClearSpill()
	}
}

// ClearSpill frees all spilled entries.
func (r *Replica) ClearSpill() {
	if r.spill.holding {
		r.spill.files.Trim(r.LogBase())
		r.spill.holding = false
	}
}

// AbandonSpill frees all spilled entries, and spills no more for the member that lags now.
func (r *Replica) AbandonSpill() {
	r.ClearSpill()
	r.spill.abandoned = true
	r.spill.abandonedAt = r.replicated.index
}
