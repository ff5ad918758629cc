package metapb

// NewestLoss returns the newest generation that began with a possible loss of acknowledged writes. It returns zero if
// no recovery of the shard has risked such a loss.
func (f *Formation) NewestLoss() uint32 {
	if f.GetLoss() != "" {
		return f.Generation
	}
	return f.GetLossyGeneration()
}
