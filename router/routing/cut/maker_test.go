package cut_test

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	drain   = kvpb.CutStep_CUT_STEP_DRAIN
	pin     = kvpb.CutStep_CUT_STEP_PIN
	confirm = kvpb.CutStep_CUT_STEP_CONFIRM
	release = kvpb.CutStep_CUT_STEP_RELEASE
)

// scene is a Maker over three shards. Shard n is led by store 10+n, and is pinned at index 100+n.
type scene struct {
	*cut.Maker
	t     testing.TB
	table *routes.Table
	now   time.Time
}

func newScene(t testing.TB) *scene {
	update := &pdpb.RouteUpdate{Full: true, Cluster: 7}
	for i, r := range partition.Even(3) {
		update.Routes = append(update.Routes, &pdpb.Route{
			Shard: uint64(i + 1), Range: &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)}, Epoch: &metapb.Epoch{Version: 1},
		})
	}
	var cache routes.Cache
	if err := cache.Apply(update); err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1000, 0)
	return &scene{cut.NewMaker(cut.Config{Random: rand.New(rand.NewPCG(1, 2)).Uint64}, now.Add(30*time.Second)), t, cache.Table(), now}
}

// next expects so many requests of one step.
func (s *scene) next(n int, step kvpb.CutStep) cut.Work {
	s.t.Helper()
	work := s.Next(s.now, s.table)
	if len(work.Steps) != n || (n > 0 && work.Steps[0].Request.GetCutStep().Step != step) {
		s.t.Fatalf("got %+v, want %d of %v", work, n, step)
	}
	return work
}

func (s *scene) succeed(steps ...*cut.Step) {
	for _, step := range steps {
		shard := uint64(step.Pin.Shard)
		s.Answered(step, &kvpb.Response{Answer: &kvpb.Response_CutStep{
			CutStep: &kvpb.CutStepResponse{Store: 10 + shard, Index: 100 + shard, PauseMs: uint32(shard)},
		}})
	}
}

func (s *scene) fail(reason kvpb.Reason, steps ...*cut.Step) {
	for _, step := range steps {
		s.Answered(step, kvpb.ErrorResponse(kvpb.Detail(reason, "planted")))
	}
}

// complete answers one attempt, and checks that no step begins before all have answered the last.
func (s *scene) complete() *cut.Result {
	s.t.Helper()
	for _, step := range []kvpb.CutStep{drain, pin, confirm} {
		steps := s.next(3, step).Steps
		s.succeed(steps[:2]...)
		if work := s.next(0, 0); work.Result != nil {
			s.t.Fatalf("a result before the last %v", step)
		}
		s.succeed(steps[2])
	}
	return s.next(0, 0).Result
}

func TestEachStepWaitsForAllShardsAndTheTokenNamesTheirPins(t *testing.T) {
	made := newScene(t).complete()
	if last := made.Cut.Pins[2]; last.Store != 13 || last.Index != 103 || made.Pause != 3*time.Millisecond || made.Attempts != 1 {
		t.Errorf("got %+v with %+v", made, made.Cut)
	}
	if parsed, d := cut.Parse(made.Cut.Token()); !reflect.DeepEqual(parsed, made.Cut) {
		t.Errorf("the token holds %+v: %v", parsed, d)
	}
}

func TestAFailedAttemptIsReleasedAtOnceAndTheNextHasAnotherID(t *testing.T) {
	s := newScene(t)
	s.succeed(s.next(3, drain).Steps...)
	pins := s.next(3, pin).Steps
	s.fail(kvpb.Reason_REASON_CUT_LOST, pins[0])
	s.succeed(s.next(3, release).Steps...) // their responses do not count
	s.succeed(pins[1:]...)
	wakeAt := s.next(0, 0).WakeAt
	if again := s.next(0, 0).WakeAt; !wakeAt.After(s.now) || again != wakeAt {
		t.Fatalf("it wakes at %v, and then at %v", wakeAt, again)
	}
	s.now = wakeAt
	if made := s.complete(); made.Attempts != 2 || made.Cut.ID == pins[0].Request.GetCutStep().Cut {
		t.Errorf("got %+v with %+v", made, made.Cut)
	}
}

func TestAShardThatDrainsAfterAFailureIsReleasedToo(t *testing.T) {
	s := newScene(t)
	drains := s.next(3, drain).Steps
	s.succeed(drains[0])
	s.Moved(drains[1])
	s.next(1, release)
	s.succeed(drains[2])
	if work := s.next(1, release); work.Steps[0].Store != 13 || work.WakeAt.IsZero() {
		t.Errorf("got %+v", work)
	}
}

func TestAMakerGivesUpWithTheCause(t *testing.T) {
	for cause, want := range map[kvpb.Reason]struct {
		reason kvpb.Reason
		text   string
		once   bool
	}{
		kvpb.Reason_REASON_UNIMPLEMENTED: {kvpb.Reason_REASON_UNIMPLEMENTED, "planted", true},
		kvpb.Reason_REASON_NO_QUORUM:     {kvpb.Reason_REASON_NO_QUORUM, "needs every shard: planted", false},
		kvpb.Reason_REASON_CUT_LOST:      {kvpb.Reason_REASON_DEADLINE, "failed because planted", false},
	} {
		s := newScene(t)
		began := s.now
		var work cut.Work
		for ; work.Result == nil; s.now = work.WakeAt {
			if s.now.Sub(began) > 30*time.Second {
				t.Fatal("an attempt begins after the deadline")
			}
			s.fail(cause, s.next(3, drain).Steps...)
			work = s.next(0, 0)
		}
		if r := work.Result; r.Err.GetReason() != want.reason || !strings.Contains(r.Err.Message, want.text) || (r.Attempts == 1) != want.once {
			t.Errorf("%v: %+v", cause, r)
		}
	}
}

func TestATokenThatLacksAShardOrIsDamagedIsRefused(t *testing.T) {
	whole := newScene(t).complete().Cut
	p := whole.Pins
	tokens := [][]byte{nil}
	for _, pins := range [][]cut.Pin{nil, p[1:], p[:2], {p[0], p[2]}, {p[0], p[1], p[1], p[2]}} {
		tokens = append(tokens, (&cut.Cut{ID: 1, Pins: pins}).Token())
	}
	for i := range whole.Token() {
		token := whole.Token()
		token[i] ^= 4
		tokens = append(tokens, token, whole.Token()[:i])
	}
	for _, token := range tokens {
		if c, d := cut.Parse(token); d.GetReason() != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Errorf("%x is %+v: %v", token, c, d)
		}
	}
}
