package cut_test

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	snapshotDrain   = kvpb.CutStep_CUT_STEP_SNAPSHOT_DRAIN
	snapshotMark    = kvpb.CutStep_CUT_STEP_SNAPSHOT_MARK
	snapshotPin     = kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN
	snapshotConfirm = kvpb.CutStep_CUT_STEP_SNAPSHOT_CONFIRM
	snapshotTake    = kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE
)

func newSnapshotScene(t *testing.T, hashes partition.Range) *scene {
	s := newScene(t)
	ranges := []*kvpb.SnapshotRange{{Start: []byte("from"), End: []byte("until")}}
	snapshot := &cut.Snapshot{Holder: "ann", Owner: 1, Ranges: ranges, Hashes: hashes}
	s.Maker = cut.NewMaker(cut.Config{Snapshot: snapshot, Random: rand.New(rand.NewPCG(1, 2)).Uint64}, s.now.Add(time.Minute))
	return s
}

func TestASnapshotHoldsWritesBackOnlyAfterAConflict(t *testing.T) {
	s := newSnapshotScene(t, partition.Whole)
	s.succeed(s.next(3, snapshotMark).Steps...)
	s.succeed(s.next(3, snapshotPin).Steps...)
	confirms := s.next(3, snapshotConfirm).Steps
	s.succeed(confirms[1:]...)
	s.Answered(confirms[0], &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: &kvpb.CutStepResponse{Conflict: true}}})
	s.next(3, release)
	for _, step := range []kvpb.CutStep{snapshotDrain, snapshotMark, snapshotPin, snapshotConfirm} {
		s.succeed(s.next(3, step).Steps...)
	}
	if made := s.next(0, 0).Result; !made.Held || made.Attempts != 2 || made.Cut.Pins[2].Index != 103 {
		t.Errorf("got %+v", made)
	}
}

func TestAFullAllowanceEndsASnapshotAtOnce(t *testing.T) {
	s := newSnapshotScene(t, partition.Range{})
	s.fail(kvpb.Reason_REASON_QUOTA_EXCEEDED, s.next(1, snapshotTake).Steps...)
	if made := s.next(0, 0).Result; made == nil || made.Err.Reason != kvpb.Reason_REASON_QUOTA_EXCEEDED {
		t.Errorf("got %+v", made)
	}
}

func TestTheTokenOfASnapshotIsBoundToItsRangeAndHolder(t *testing.T) {
	s := newSnapshotScene(t, partition.Range{})
	s.succeed(s.next(1, snapshotTake).Steps...)
	made := s.next(0, 0).Result.Cut
	token := made.Token()
	if c, d := cut.ParseSnapshot(token, "ann", 1); d != nil || c.ID != made.ID ||
		c.Pins[0] != (cut.Pin{Shard: 1, Hashes: partition.Whole, Store: 11, Index: 101}) {
		t.Fatalf("got %+v: %v", c, d)
	}
	if _, d := cut.ParseSnapshot(token, "bob", 1); d == nil {
		t.Error("it serves another user")
	}
	if _, d := cut.Parse(token); d == nil {
		t.Error("it passes for the token of a cut")
	}
	for name, token := range map[string][]byte{
		"a wider range": bytes.Replace(token, []byte("until"), []byte("zzzzz"), 1),
		"a cut":         newScene(t).complete().Cut.Token(),
		"a beginning":   token[:9],
		"nothing":       nil,
	} {
		if _, d := cut.ParseSnapshot(token, "ann", 1); d == nil {
			t.Errorf("%s passes", name)
		}
	}
}

func TestASnapshotCoversOnlyItsRanges(t *testing.T) {
	s := cut.Snapshot{Ranges: []*kvpb.SnapshotRange{{Start: []byte("b"), End: []byte("d")}, {Start: []byte("x")}}}
	for bounds, want := range map[[2]string]bool{
		{"b", "d"}: true, {"y", ""}: true, {"m", "m"}: true,
		{"a", "c"}: false, {"c", "e"}: false, {"c", "y"}: false, {"c", ""}: false,
	} {
		if s.Covers([]byte(bounds[0]), []byte(bounds[1])) != want {
			t.Errorf("%q: want %v", bounds, want)
		}
	}
}

func TestRefusedSnapshotsWaitForTheLastShardAndForEachOther(t *testing.T) {
	s := newSnapshotScene(t, partition.Whole)
	for i, step := range s.next(3, snapshotMark).Steps {
		s.Answered(step, kvpb.ErrorResponse(&kvpb.ErrorDetail{Reason: kvpb.Reason_REASON_CUT_LOST, RetryAfterMs: []uint32{1000, 3000, 2000}[i]}))
	}
	work := s.next(0, 0)
	if !work.Rests || work.WakeAt.Sub(s.now) != 3*time.Second {
		t.Fatalf("got %+v", work)
	}
	of := func(start, end string) *cut.Snapshot {
		return &cut.Snapshot{Ranges: []*kvpb.SnapshotRange{{Start: []byte(start), End: []byte(end)}}}
	}
	var rests cut.Rests
	rests.Add(of("a", "m"), work.WakeAt)
	rests.Add(of("a", "m"), s.now.Add(time.Second))
	if overlapping, other := rests.Until(of("k", ""), s.now), rests.Until(of("m", ""), s.now); !overlapping.Equal(work.WakeAt) || !other.Equal(s.now) {
		t.Errorf("they wait until %v and %v", overlapping, other)
	}
}
