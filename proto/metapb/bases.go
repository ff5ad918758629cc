package metapb

// maxEarlierBases limits Formation.Earlier, which lists the bases of past generations. Before deleting an outdated
// replica, a store uses the bases to check that later generations have inherited its writes. A replica that is too
// old for this check is kept (R63).
const maxEarlierBases = 16

// Bases lists the log positions at which the shard's most recent generations began. The oldest comes first, and the
// generation that f describes comes last. The list becomes Formation.Earlier of the next generation.
func (f *Formation) Bases() []*Base {
	if f == nil {
		return nil
	}
	all := append(append([]*Base{}, f.Earlier...), f.BaseOf(f.Generation))
	return all[max(0, len(all)-maxEarlierBases):]
}

// BaseOf returns the log position at which a generation began, or nil if this record does not list that generation.
func (f *Formation) BaseOf(generation uint32) *Base {
	if f != nil && f.Generation == generation {
		return &Base{Generation: generation, Index: f.BaseIndex, Term: f.BaseTerm, AtMs: f.AtMs, Lossy: f.Loss != ""}
	}
	for _, b := range f.GetEarlier() {
		if b.Generation == generation {
			return b
		}
	}
	return nil
}
