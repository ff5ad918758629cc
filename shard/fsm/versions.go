package fsm

import "github.com/miruvor/miruvor/internal/level"

// A version is a base plus the shard's sequence (R35). Clients keep versions
// beyond the life of a cluster, as ETags for example, so a new cluster must
// start above all earlier ones. The base therefore comes from the clock, in
// microseconds: no shard sustains a million writes per second.
const (
	// versionOrigin is the version that corresponds to the start of 1970. It is above the versions that a shard of
	// feature level 1 uses in its first 22 generations. It also keeps versions below 2^53 until the year 2112, so
	// that they are exact as JSON numbers.
	versionOrigin = 1 << 52
	// minGenerationGap is the minimum by which a recovery raises VersionBase. No version is reused unless the
	// recovery loses more than this many writes.
	minGenerationGap = 1 << 26
)

// NewState returns the state of an empty shard that is created at the given feature level. The argument atMs is the
// time of the creation, in ms since 1970.
func NewState(generation uint32, l level.Level, atMs uint64) State {
	s := State{Generation: generation, Level: l}
	if l >= level.Replicated {
		s.VersionBase = versionAt(atMs)
	}
	return s
}

// InGeneration returns the state with which a later generation continues s. It raises a nonzero VersionBase, so that
// the versions catch up with the shard's time.
//
// Invariant: the result is the same whether or not the replica took part in the generations between. It depends only
// on s and the argument. Otherwise replicas that start from one position would give different versions to one write.
func (s State) InGeneration(generation uint32) State {
	for g := s.Generation; g < generation && s.VersionBase != 0; g++ {
		s.VersionBase = max(s.VersionBase+minGenerationGap, versionAt(s.Time)-s.Sequence)
	}
	s.Generation, s.LastLeader = generation, LastLeader{}
	return s
}

// Version returns the version of the newest write.
func (s *State) Version() uint64 {
	if s.VersionBase == 0 {
		return uint64(s.Generation)<<48 | s.Sequence
	}
	return s.VersionBase + s.Sequence
}

func versionAt(ms uint64) uint64 { return versionOrigin + ms*1000 }
