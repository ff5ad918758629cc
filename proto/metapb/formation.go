package metapb

// NewestLoss is the newest generation, up to this one, whose base may lack acknowledged writes.
// It is zero if there is none.
func (f *Formation) NewestLoss() uint32 {
	if f.GetLoss() != "" {
		return f.Generation
	}
	return f.GetLossyGeneration()
}
