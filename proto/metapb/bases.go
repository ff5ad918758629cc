package metapb

// maxEarlierBases bounds Formation.Earlier. If a replica has missed more recoveries than this, its data is never
// deleted automatically (R63).
const maxEarlierBases = 16

// Bases lists the log positions at which the most recent generations began, oldest first and ending with this
// generation. The next generation stores the result in Formation.Earlier.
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
