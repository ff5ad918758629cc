package fsm

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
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

func TestEachReturnToACopyStartsAboveTheLostVersions(t *testing.T) {
	usual := NewState(1, level.Newest, createdMs)
	usual.Time, usual.Sequence = createdMs+1000, 500
	firstLevel, ahead := usual, usual
	firstLevel.VersionBase = 0
	ahead.VersionBase = versionAt(createdMs + 365*dayMs)
	for name, copied := range map[string]State{
		"a usual shard": usual, "a recovered one": usual.InGeneration(2), "one of the first level": firstLevel,
		"one that a wrong clock has raised": ahead, "one without an entry": NewState(1, level.Newest, createdMs),
	} {
		lost := copied.Version() + 1_000_000
		for nowMs := uint64(createdMs + 3000); nowMs < createdMs+9000; nowMs += 2000 {
			start := copied.versionAfterColdStart(nowMs)
			if start <= lost {
				t.Errorf("%s starts at %d, and has lost %d", name, start, lost)
			}
			lost = start + 1_000_000
		}
	}
}

func TestAColdStartAtAWrongClockTakesASmallStepOfItsOwn(t *testing.T) {
	s := NewState(1, level.Newest, createdMs)
	s.Time = createdMs
	seen := map[uint64]bool{s.Version(): true}
	for _, nowMs := range []uint64{20_000, 21_000, createdMs - 5, createdMs + 100*365*dayMs + 7} {
		got := s.versionAfterColdStart(nowMs)
		if seen[got] || got < s.Version() || got > s.Version()+maxBlindStepMs*1000 {
			t.Errorf("at %d the version goes from %d to %d, after %v", nowMs, s.Version(), got, seen)
		}
		seen[got] = true
	}
}

func TestAColdStartPrecedesItsWritesAndIsNoRecovery(t *testing.T) {
	h := ancestryHarness(t)
	h.machine.state.Level = level.ColdStarts
	h.lead(1, anyPut)
	before := h.position()
	h = h.child()
	h.now, h.historyID, h.coldStart = createdMs, 2, true
	if got, want := h.applyAlone(anyPut).Version, h.machine.lastColdStart()+1; got != want || got < versionAt(createdMs) {
		t.Errorf("the write has version %d, want %d", got, want)
	}
	h.commit()
	h.reopen(0)
	lost := &kvpb.FeedPosition{Generation: before.Generation, HistoryId: before.HistoryId, Version: before.Version + 1}
	if !h.continues(before) || h.continues(lost) {
		t.Errorf("the last position is continued: %v, and a lost one: %v", h.continues(before), h.continues(lost))
	}
	if h.machine.Recoveries() != 0 || h.machine.lastColdStart() == 0 {
		t.Errorf("after a restart the ancestry is %+v", h.machine.History().Ancestry)
	}
}
