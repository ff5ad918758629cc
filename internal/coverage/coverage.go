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

// Others describes the copies of a shard that remain in service if the judged copy is deleted.
type Others struct {
	// Shard is the shard's current record. Its Formation field says where the earlier generations ended.
	Shard *metapb.Shard
	// Index is the log index up to which the other copies are known to hold the current generation durably.
	Index uint64
	// Continuous says that no store has returned to an older state of its disk since the judged copy last took part
	// in its group (R66). A recovery that reports no loss then has every write that the copy has acknowledged,
	// whatever the copy's position.
	Continuous bool
}

// Verdict is the decision on one copy of a shard's data. The zero value means that the copy must be kept.
type Verdict struct {
	// Covered says that the other copies hold every acknowledged write of this copy, so this copy may be deleted.
	Covered bool
	// Reason says why the copy must be kept, in a sentence whose subject is "it".
	Reason string
}

func keep(format string, args ...any) Verdict { return Verdict{Reason: fmt.Sprintf(format, args...)} }

// Judge decides whether a copy may be deleted. It allows that only if the copy is provably covered: the other copies
// hold all its acknowledged writes.
//
// The applied states of one generation are prefixes of one log (R3), and each generation continues an earlier
// generation from its base (R20). Together these logs form the shard's history. A copy is covered if its last entry
// is part of that history.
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
		// No recovery has ended the copy's generation, so Raft has kept all the entries of the copy.
		return Verdict{Covered: true}
	case c.Unreadable && others.Continuous && others.Shard.Formation.NewestLoss() <= c.Generation && c.Generation < current:
		return Verdict{Covered: true}
	case c.Unreadable:
		return keep("it has an unreadable state, and the shard was recovered without it")
	case current == 0 && others.Shard.Parent != 0 && ident.GenerationOf(c.Term) < c.Generation:
		return Verdict{Covered: true} // The copy is a child of an abandoned split, and holds only its parent's entries (S18).
	case c.Generation > current:
		return keep("it is of generation %d, and the shard has reached only generation %d", c.Generation, current)
	case c.Generation < current:
		return judgeEnded(c, others.Shard.Formation)
	case c.Index > others.Index:
		return keep("it has applied up to %d, and the other replicas are known to hold only up to %d", c.Index, others.Index)
	}
	return Verdict{Covered: true}
}

// beganElsewhere reports whether the copy and the shard's record disagree on where the copy's generation began.
// Two recoveries have then used the same generation, as can happen after a restore of the placement driver.
func beganElsewhere(c *metapb.CopyState, f *metapb.Formation) bool {
	own, recorded := c.Base, f.BaseOf(c.Base.GetGeneration())
	return own != nil && recorded != nil && (own.Index != recorded.Index || own.Term != recorded.Term || own.AtMs != recorded.AtMs)
}

// judgeEnded decides whether a copy from an ended generation may be deleted. A forced recovery can skip generations,
// so judgeEnded follows the chain of bases backwards from the current generation.
func judgeEnded(c *metapb.CopyState, f *metapb.Formation) Verdict {
	written, base := ident.GenerationOf(c.Term), f.BaseOf(f.GetGeneration())
	// A copy that has applied nothing since its generation began has a last entry from an earlier generation. A base
	// from either of the two generations continues the copy.
	continuesCopy := func(b *metapb.Base) bool {
		return ident.GenerationOf(b.Term) == c.Generation || ident.GenerationOf(b.Term) == written
	}
	for base != nil && !continuesCopy(base) && written < ident.GenerationOf(base.Term) && ident.GenerationOf(base.Term) < base.Generation {
		base = f.BaseOf(ident.GenerationOf(base.Term))
	}
	switch {
	case base == nil:
		return keep("it is of generation %d, and the shard's record does not say where that ended", written)
	case !continuesCopy(base):
		return keep("it has writes of generation %d, and generation %d began without them", written, base.Generation)
	case c.Index < base.Index && c.Term <= base.Term, c.Index == base.Index && c.Term == base.Term:
		return Verdict{Covered: true}
	case c.Index <= base.Index:
		return keep("it belongs to another branch of the shard's history")
	case !base.Lossy && c.Term == base.Term && c.Acknowledged <= base.Index:
		// The copy is ahead of the base, because a follower can apply entries before its leader does. That leader
		// took part in the recovery (R22), so the base includes all that the leader had applied. The leader has
		// therefore acknowledged none of the extra entries, unless its disk went back in time (R64).
		return Verdict{Covered: true}
	}
	return keep("it has applied up to %d, and generation %d began with only %d", c.Index, base.Generation, base.Index)
}
