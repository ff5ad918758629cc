package metapb

import "slices"

// Pending reports whether this attempt to split is still under way. The parent serves meanwhile.
func (s *Split) Pending() bool {
	return s.GetState() == SplitState_SPLIT_STATE_BUILDING || s.GetState() == SplitState_SPLIT_STATE_READY
}

// Ended reports whether the children have replaced the parent.
func (s *Split) Ended() bool {
	return s.GetState() == SplitState_SPLIT_STATE_ENDED || s.GetState() == SplitState_SPLIT_STATE_DONE
}

// HasChild reports whether a shard is a child of this attempt to split. Each attempt uses new shard IDs for its
// children.
func (s *Split) HasChild(shard uint64) bool {
	return slices.ContainsFunc(s.GetChildren(), func(c *SplitChild) bool { return c.Shard == shard })
}

// ChildIDs lists the children by ascending range.
func (s *Split) ChildIDs() []uint64 {
	var ids []uint64
	for _, c := range s.GetChildren() {
		ids = append(ids, c.Shard)
	}
	return ids
}

// Serves reports whether the shard owns its range. That is false for a parent after its split has taken effect, and
// for a child before that.
func (s *Shard) Serves() bool {
	return !s.GetSplit().Ended() && (s.GetParent() == 0 || s.GetGeneration() > 0)
}

// PlannedChild returns the record that a child has before the split takes effect.
func (s *Shard) PlannedChild(c *SplitChild) *Shard {
	return &Shard{Id: c.Shard, Range: c.Range, Version: s.Version + 1, Parent: s.Id}
}

// BegunChild returns the record of a split's child, given the log position at which the parent ended. Stores and the
// placement driver each derive this record, and must get the same result.
func (s *Shard) BegunChild(c *SplitChild, index, term uint64) *Shard {
	child := s.PlannedChild(c)
	child.Generation = s.Generation + 1
	child.Formation = &Formation{
		Generation: child.Generation, Members: c.Members, BaseIndex: index, BaseTerm: term,
		LossyGeneration: s.Formation.NewestLoss(), // the child continues the parent's history, so it inherits its losses (S21)
	}
	for _, m := range c.Members {
		child.Stores = append(child.Stores, m.Store)
	}
	return child
}

// FormedBySplit reports whether the shard is a split's child in its first generation. Later generations come from
// recoveries, which set the field Formation.Source.
func (s *Shard) FormedBySplit() bool {
	return s.GetParent() != 0 && s.GetGeneration() > 0 && s.GetFormation().GetSource() == 0
}
