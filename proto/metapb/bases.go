package metapb

// maxEarlierBases bounds Formation.Earlier. The data of a replica that has missed more recoveries is never
// deleted automatically (R63).
const maxEarlierBases = 16

// Bases lists where the newest generations up to this one began, oldest first. The result is the
// next formation's Earlier.
func (f *Formation) Bases() []*Base {
	if f == nil {
		return nil
	}
	all := append(append([]*Base{}, f.Earlier...), f.BaseOf(f.Generation))
	return all[max(0, len(all)-maxEarlierBases):]
}

// BaseOf returns where a generation began, or nil if the formation does not say.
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
