package fsm

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

const (
	createdMs = 1_800_000_000_000
	dayMs     = 24 * 3600 * 1000
)

func TestANewShardStartsAboveTheVersionsOfEarlierOnes(t *testing.T) {
	busy := NewState(1, past.Replicated, createdMs)
	busy.Sequence = dayMs * 500 // half a million writes per second
	busy.Time = createdMs + dayMs
	later := NewState(1, past.Replicated, createdMs+dayMs+1)
	for name, earlier := range map[string]State{
		"busy":            busy,
		"just recovered":  busy.InGeneration(2),
		"the first level": NewState(1, level.First, createdMs).InGeneration(22),
	} {
		if later.Version() <= earlier.Version() {
			t.Errorf("%s: version %d, and the new shard starts at %d", name, earlier.Version(), later.Version())
		}
	}
}

func TestARecoveryDoesNotReuseTheVersionsOfLostWrites(t *testing.T) {
	for _, l := range []level.Level{level.First, past.Replicated} {
		for _, clock := range []uint64{0, createdMs - dayMs, createdMs, createdMs + dayMs} {
			base := NewState(1, l, createdMs)
			base.Time = clock
			lost := base
			lost.Sequence += 50_000_000
			if next := base.InGeneration(2); next.Version() < lost.Version() || next.Level != l {
				t.Errorf("level %d, clock %d: %+v follows the lost version %d", l, clock, next, lost.Version())
			}
		}
	}
}

func TestVersionsAreExactAsJSONNumbers(t *testing.T) {
	at := time.Date(2112, 1, 1, 0, 0, 0, 0, time.UTC)
	if s := NewState(1, level.Newest, uint64(at.UnixMilli())); s.Version() >= 1<<53 {
		t.Errorf("version %d", s.Version())
	}
}

func TestAReplicaThatSkippedAGenerationGetsTheSameVersions(t *testing.T) {
	for _, ageMs := range []uint64{0, 100_000, dayMs} {
		s := NewState(1, past.Replicated, createdMs)
		s.Time, s.Sequence = createdMs+ageMs, 7
		if stepwise, direct := s.InGeneration(2).InGeneration(3), s.InGeneration(3); stepwise != direct {
			t.Errorf("at an age of %d ms: %+v and %+v", ageMs, stepwise, direct)
		}
	}
}
