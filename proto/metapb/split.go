package metapb

import "slices"

// Pending reports whether this attempt to split a shard is still under way. Meanwhile the original shard keeps
// serving requests.
func (s *Split) Pending() bool {
	return s.GetState() == SplitState_SPLIT_STATE_BUILDING || s.GetState() == SplitState_SPLIT_STATE_READY
}

// Ended reports whether the split has taken effect: the new shards have replaced the original shard.
func (s *Split) Ended() bool {
	return s.GetState() == SplitState_SPLIT_STATE_ENDED || s.GetState() == SplitState_SPLIT_STATE_DONE
}

// HasChild reports whether this attempt at a split creates the given shard. It is false for the shards of an earlier
// attempt, because each attempt uses new shard IDs.
func (s *Split) HasChild(shard uint64) bool {
	return slices.ContainsFunc(s.GetChildren(), func(c *SplitChild) bool { return c.Shard == shard })
}

// ChildIDs returns the IDs of the shards that the split creates, in the order of their hash ranges.
func (s *Split) ChildIDs() []uint64 {
	var ids []uint64
	for _, c := range s.GetChildren() {
		ids = append(ids, c.Shard)
	}
	return ids
}

// Serves reports whether the shard currently owns its range. In a split, the original shard owns the range until the
// split takes effect, and the new shards own it afterwards.
func (s *Shard) Serves() bool {
	return !s.GetSplit().Ended() && (s.GetParent() == 0 || s.GetGeneration() > 0)
}

// PlannedChild returns a provisional record for c, one of the new shards in a split of s. This record is used until
// the split takes effect. BegunChild returns the final record.
func (s *Shard) PlannedChild(c *SplitChild) *Shard {
	return &Shard{Id: c.Shard, Range: c.Range, Version: s.Version + 1, Parent: s.Id}
}

// BegunChild returns the record of the new shard c, once the split of s has taken effect. The index and term identify
// the entry in the Raft log of s that completed the split. Stores and the placement driver each compute this record,
// and must get the same result.
func (s *Shard) BegunChild(c *SplitChild, index, term uint64) *Shard {
	child := s.PlannedChild(c)
	child.Generation = s.Generation + 1
	child.Formation = &Formation{
		Generation: child.Generation, Members: c.Members, BaseIndex: index, BaseTerm: term,
		// If an earlier recovery of the original shard may have lost writes, record that for the new shard too,
		// because it inherits the data (S21).
		LossyGeneration: s.Formation.NewestLoss(),
	}
	for _, m := range c.Members {
		child.Stores = append(child.Stores, m.Store)
	}
	return child
}

// FormedBySplit reports whether the shard was created by a split, and has not been recovered since. A recovery sets
// Formation.Source to the store that supplied the data. A split leaves that field at zero.
func (s *Shard) FormedBySplit() bool {
	return s.GetParent() != 0 && s.GetGeneration() > 0 && s.GetFormation().GetSource() == 0
}
