package fsm

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// A write's version is State.VersionBase plus the number of writes that the shard has had (R35). Clients may keep
// versions after a cluster is gone, for example as ETags, so a new cluster must start above all earlier versions. A
// new shard therefore takes its VersionBase from the clock, in microseconds. No older shard can have reached that
// number, because no shard sustains one write per microsecond.
const (
	// versionOrigin plus the Unix time in microseconds is the first version number of a new shard. The constant meets
	// two needs:
	//   - It is above the versions of shards created at feature level 1, for their first 22 generations.
	//   - It keeps versions below 2^53 until the year 2112, so JSON numbers represent them exactly.
	versionOrigin = 1 << 52
	// minGenerationGap is the minimum number of versions that a shard skips when a recovery starts a new generation.
	// If the recovery has lost no more writes than this, their versions are not reused.
	minGenerationGap = 1 << 26
	// maxClockVersion is the highest version to which a clock takes a cold start. It leaves room for writes below 2^53.
	maxClockVersion = 1<<53 - 1<<48
	// maxBlindStepMs bounds the step of a cold start whose clock cannot be right.
	maxBlindStepMs = 60 * 60 * 1000
)

// NewState returns the state of an empty shard that is created at the given feature level. The argument atMs is the
// time of the creation, in ms since 1970.
func NewState(generation uint32, l level.Level, atMs uint64) State {
	s := State{Generation: generation, Level: l}
	if l >= past.Replicated {
		s.VersionBase = versionAt(atMs)
	}
	return s
}

// InGeneration returns the state with which the shard starts the given generation after a recovery.
//
// The recovery may have lost writes, whose versions must not be reused. So the version counter jumps by
// minGenerationGap for each generation. It also rises at least to where a new shard would start at s.Time. No jump is
// needed if VersionBase is zero, because versions are then derived from the generation.
//
// Invariant: going from generation 1 straight to 3 gives the same state as going through 2. Otherwise two replicas
// could give different versions to the same write.
func (s State) InGeneration(generation uint32) State {
	for g := s.Generation; g < generation && s.VersionBase != 0; g++ {
		s.VersionBase = max(s.VersionBase+minGenerationGap, versionAt(s.Time)-s.Sequence)
	}
	if generation != s.Generation {
		s.Freezes = "" // The entry that ended one may be lost.
	}
	s.Generation, s.LastLeader = generation, LastLeader{}
	return s
}

// startCold raises the versions above all that the shard may have had after this state, in a history that was lost (R97).
// It precedes the entry's commands, and the change of the shard's time.
func (m *Machine) startCold(h command.Header) {
	before := m.state.counter()
	m.raiseVersion(m.state.versionAfterColdStart(h.Time))
	m.extendAncestry(h.HistoryID, before)
	m.noteColdStart()
}

// versionAfterColdStart is where a new shard would start. A shard that is ahead of that, as after a recovery, keeps its
// lead. So a later return to the same copy always starts higher, by more than the shard could write in between.
//
// A clock that is behind the shard's time, or too far ahead, gives no such order. The step still depends on it, so
// that two returns differ.
func (s *State) versionAfterColdStart(nowMs uint64) uint64 {
	lastMs := cmp.Or(s.Time, nowMs)
	passedMs := max(nowMs, lastMs) - min(nowMs, lastMs)
	byClock := max(versionAt(nowMs), s.Version()+passedMs*1000)
	if nowMs >= lastMs && byClock <= maxClockVersion {
		return byClock
	}
	return s.Version() + passedMs%maxBlindStepMs*1000
}

// Version returns the version of the newest write.
func (s *State) Version() uint64 {
	if s.VersionBase == 0 {
		return uint64(s.Generation)<<48 | s.Sequence
	}
	return s.VersionBase + s.Sequence
}

// versionCounter is a version as the sum of its two parts. Only a recovery, a cold start or a command that raises
// the versions changes the base.
type versionCounter struct{ base, sequence uint64 }

func (s *State) counter() versionCounter { return versionCounter{s.Version() - s.Sequence, s.Sequence} }

func versionAt(ms uint64) uint64 { return versionOrigin + ms*1000 }
