package metapb

// NewestLoss finds the shard's latest recovery that may have lost acknowledged writes. It returns the generation
// created by that recovery, which can be the current generation. It returns zero if there was no such recovery.
func (f *Formation) NewestLoss() uint32 {
	if f.GetLoss() != "" {
		return f.Generation
	}
	return f.GetLossyGeneration()
}
