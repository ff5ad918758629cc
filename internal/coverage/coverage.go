// Package coverage decides whether a copy of a shard's data may be deleted (R63). Every automatic
// deletion of a replica or of a data directory asks Judge.
//
// The package has no state and does no I/O, so stores and the placement driver share it.
package coverage

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Others describes the copies of a shard's data that would remain in service after one copy is deleted.
type Others struct {
	// Shard is the shard's current metadata. Its Formation field records the log positions at which earlier
	// generations ended.
	Shard *metapb.Shard
	// Index is a log position in the shard's current generation. The copies of the shard that are not being deleted
	// hold all writes up to this position durably.
	Index uint64
	// Continuous is true if no store's disk was rolled back since the copy to be deleted last took part in Raft
	// (R66).
	//
	// If that copy is unreadable, it may be deleted only if no later recovery of the shard has lost data. Recoveries
	// record their losses, but after a rollback they can overlook one. So their records are trusted only if
	// Continuous is true.
	Continuous bool
}

// Verdict says whether one copy of a shard's data may be deleted. The zero value means that the copy must be kept.
type Verdict struct {
	// Covered says that a copy of a shard's data may be deleted, because the other copies hold all its acknowledged
	// writes.
	Covered bool
	// Reason says why the copy of the data must be kept, for example "it belongs to no shard that the cluster knows".
	Reason string
}

func keep(format string, args ...any) Verdict { return Verdict{Reason: fmt.Sprintf(format, args...)} }

// Judge decides whether a copy of a shard's data may be deleted. It allows that only if the other copies provably
// hold all acknowledged writes of this copy. The copy is then called covered.
//
// Within one generation, every replica has applied a prefix of the same log (R3). A new generation continues an
// earlier generation's log from a position called the base (R20). The shard's history is thus one long log that runs
// through several generations. A copy is covered if its last entry is in that history.
func Judge(c *metapb.CopyState, others Others) Verdict {
	current := others.Shard.GetGeneration()
	switch {
	case c == nil || others.Shard == nil:
		return keep("it belongs to no shard that the cluster knows")
	case c.Empty:
		return Verdict{Covered: true}
	case beganElsewhere(c, others.Shard.Formation):
		return keep("it belongs to another branch of the shard's history")
	case c.Unreadable && c.Generation == current:
		// An unreadable copy of the data may be deleted if it belongs to the shard's current generation. Within a
		// generation, Raft guarantees that the shard still has every entry that the copy applied.
		return Verdict{Covered: true}
	case c.Unreadable && others.Continuous && others.Shard.Formation.NewestLoss() <= c.Generation && c.Generation < current:
		return Verdict{Covered: true}
	case c.Unreadable:
		return keep("it has an unreadable state, and the shard was recovered without it")
	case current == 0 && others.Shard.Parent != 0 && ident.GenerationOf(c.Term) < c.Generation:
		// A split was meant to create this shard, but the shard never started (generation 0). The copy is a leftover
		// of that abandoned split. It may be deleted, because all its entries came from the parent shard (S18).
		return Verdict{Covered: true}
	case c.Generation > current:
		return keep("it is of generation %d, and the shard has reached only generation %d", c.Generation, current)
	case c.Generation < current:
		return judgeEnded(c, others.Shard.Formation)
	case c.Index > others.Index:
		return keep("it has applied up to %d, and the other replicas are known to hold only up to %d", c.Index, others.Index)
	}
	return Verdict{Covered: true}
}

// beganElsewhere reports whether a copy of a shard's data disagrees with the shard's metadata about the base of a
// generation. If so, two different recoveries have used the same generation number. That can happen after the
// placement driver is restored from a backup.
func beganElsewhere(c *metapb.CopyState, f *metapb.Formation) bool {
	own, recorded := c.Base, f.BaseOf(c.Base.GetGeneration())
	return own != nil && recorded != nil && (own.Index != recorded.Index || own.Term != recorded.Term || own.AtMs != recorded.AtMs)
}

// judgeEnded decides whether a copy of a shard's data from an older generation may be deleted. It finds the
// generation that continued the copy's log, and compares that generation's base with the copy's log position.
//
// The successor of generation n is not always n+1, because a forced recovery can skip generations. So judgeEnded
// searches backwards from the current generation.
func judgeEnded(c *metapb.CopyState, f *metapb.Formation) Verdict {
	written, base := ident.GenerationOf(c.Term), f.BaseOf(f.GetGeneration())
	// continuesCopy reports whether the generation with the base b started from the Raft log of the old copy c.
	// b.Term tells which generation wrote the last entry before that start.
	//
	// That must be either c.Generation or the generation that wrote c's last entry. The two differ if c has applied
	// nothing since c.Generation began.
	continuesCopy := func(b *metapb.Base) bool {
		return ident.GenerationOf(b.Term) == c.Generation || ident.GenerationOf(b.Term) == written
	}
	for base != nil && !continuesCopy(base) && written < ident.GenerationOf(base.Term) && ident.GenerationOf(base.Term) < base.Generation {
		base = f.BaseOf(ident.GenerationOf(base.Term))
	}
	switch {
	case base == nil:
		return keep("it is of generation %d, and the shard's record does not say where that ended", written)
	case !continuesCopy(base) && c.Settles && c.Acknowledged <= base.Index && f.NewestLoss() <= c.Generation:
		// The copy's generation ended before a majority had synced any of its entries, so it acknowledged nothing.
		return Verdict{Covered: true}
	case !continuesCopy(base):
		return keep("it has writes of generation %d, and generation %d began without them", written, base.Generation)
	case c.Index < base.Index && c.Term <= base.Term, c.Index == base.Index && c.Term == base.Term:
		return Verdict{Covered: true}
	case c.Index <= base.Index:
		return keep("it belongs to another branch of the shard's history")
	case !base.Lossy && c.Acknowledged <= base.Index && (c.Term == base.Term || (c.Settles && c.Term > base.Term)):
		// The copy has entries beyond the base, but they were never acknowledged: the recovery has proven that the base
		// holds every acknowledged write (R22). Only stores whose disks were rolled back can deceive a recovery, and
		// c.Acknowledged guards against that (R64).
		//
		// If leaders wait for a majority's syncs, a recovery may miss whole terms. Otherwise it needs the last leader, so
		// a later term is a sign of such a rollback.
		return Verdict{Covered: true}
	}
	return keep("it has applied up to %d, and generation %d began with only %d", c.Index, base.Generation, base.Index)
}
