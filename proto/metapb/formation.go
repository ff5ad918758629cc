package metapb

// NewestLoss returns the newest generation that began with a possible loss of acknowledged writes. That may be the
// current generation. It returns zero if there is none.
func (f *Formation) NewestLoss() uint32 {
	if f.GetLoss() != "" {
		return f.Generation
	}
	return f.GetLossyGeneration()
}
