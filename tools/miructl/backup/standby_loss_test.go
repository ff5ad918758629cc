package backup

import (
	"encoding/json"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
)

// lose deletes the key "kept" from the standby behind the back of its process. The shards show the signs from then on,
// with their time ahead by "lead".
func (x *pair) lose(s *Standby, marks lossMarks, lead time.Duration) {
	x.t.Helper()
	_, err := s.sink.BatchWrite(x.t.Context(), client.DeleteOp([]byte("kept")))
	x.must(err)
	x.show(marks, lead)
}

func (x *pair) show(marks lossMarks, lead time.Duration) {
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if !r.GetSetMode().GetWantsLossSigns() {
			return nil, false
		}
		response := apply()
		response.GetSetMode().LossSigns = &kvpb.LossSigns{TimeMs: uint64(time.Now().Add(lead).UnixMilli()), Resets: marks.Resets, Recoveries: marks.Recoveries}
		return response, true
	})
}

// newKeepingPair has a current standby, and the key "kept", which no later delta has.
func newKeepingPair(t *testing.T) (*pair, *Standby) {
	x := newIdlePair(t)
	x.do(words("SET", "kept", 1))
	x.turnOver()
	x.show(lossMarks{}, 0)
	s := x.process()
	x.must(x.catchUp(s))
	return x, s
}

func TestAStandbyThatHasLostKeysReloadsOnce(t *testing.T) {
	x, s := newKeepingPair(t)
	reloads := 0
	s.options.Log = func(string) { reloads++ }
	for i, marks := range []lossMarks{{Resets: 1}, {Resets: 1, Recoveries: 1}} {
		x.lose(s, marks, 0)
		for range 2 {
			d := x.turnOver()
			x.must(x.catchUp(s))
			x.mustHold(d)
		}
		if reloads != i+1 || s.Status().Lacks != nil {
			t.Errorf("after %+v: %d reloads, %+v", marks, reloads, s.Status())
		}
	}
}

func TestAPromotionRefusesWhileTheTimeIsAheadAndReloadsAfterItsReset(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x, s := newKeepingPair(t)
		x.lose(s, lossMarks{}, time.Minute)
		d := x.turnOver()
		planned := PromoteOptions{Delta: d.Number}
		if err := x.process().Promote(t.Context(), planned); err == nil || !strings.Contains(err.Error(), "1m0s ahead") {
			t.Fatalf("got %v", err)
		}
		x.show(lossMarks{Resets: 1}, 0)
		x.must(x.process().Promote(t.Context(), planned))
		x.mustHold(d)
	})
}

func TestAForcedPromotionSaysThatKeysAreLost(t *testing.T) {
	x, s := newKeepingPair(t)
	x.lose(s, lossMarks{Recoveries: 1}, 0)
	if mode, err := ReadMode(t.Context(), x.target.Client); err != nil || !errors.Is(mode.Standby.Lacks, errWasRecovered) {
		t.Errorf("its mode: %+v, %v", mode, err)
	}
	d, forced := x.turnOver(), x.process()
	x.must(forced.Promote(t.Context(), PromoteOptions{Force: func(error) {}}))
	if got := forced.Status(); got.Delta != d.Number || !errors.Is(got.Lacks, errWasRecovered) {
		t.Errorf("got %+v", got)
	}
}

func TestALossOfKeysDiscardsNoWritesThatOnlyTheStandbyHas(t *testing.T) {
	x, s := newKeepingPair(t)
	before := x.source.head
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "a shard lost writes")), r.GetPinPage().GetChangedAfter() != nil
	})
	x.turnOver()
	x.show(lossMarks{Resets: 1}, 0)
	if err := x.catchUp(s); !errors.Is(err, ErrDiverged) || !errors.Is(err, errTimeWasReset) {
		t.Errorf("got %v", err)
	}
	x.mustHold(before)
}

func TestTheSignsOfOnlySomeShardsAreNone(t *testing.T) {
	x, s := newKeepingPair(t)
	var answers atomic.Int64
	x.target.Stores.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		response := apply()
		if answers.Add(1) == 1 {
			response.GetSetMode().LossSigns = &kvpb.LossSigns{Resets: 1}
		}
		return response, true
	})
	if err := s.sink.check(t.Context()); err != nil || s.Status().Lacks != nil {
		t.Errorf("with the signs of one shard: %v, %+v", err, s.Status())
	}
}

func TestAShardThatWasRolledBackGetsItsDeltasAgain(t *testing.T) {
	x, s := newKeepingPair(t)
	x.do(words("SET", "newer", 1))
	earlier := s.note
	x.turnOver()
	x.must(x.catchUp(s))
	_, err := s.sink.BatchWrite(t.Context(), client.DeleteOp([]byte("newer")))
	x.must(err)
	// A fake shard cannot return to a lower epoch. So it gets the earlier note, and the process a higher epoch.
	x.must(s.sink.setMode(t.Context(), kvpb.ModeKind_MODE_KIND_STANDBY, earlier))
	s.sink.mode.Epoch += 2
	d := x.turnOver()
	if err := s.advanceOrReload(t.Context()); !errors.Is(err, errModeDiffers) {
		t.Fatalf("the next delta: %v", err)
	}
	x.must(x.catchUp(s))
	x.mustHold(d)
}

func TestTheLongestNoteFitsAMode(t *testing.T) {
	const most, deltas = math.MaxUint64, 1 << 40
	_, s := newKeepingPair(t)
	n := s.note
	n.Primary, n.Promoting, n.Reloading, n.At.Number, n.Touched = "0123456789abcdef", true, true, deltas, deltas
	n.Version, n.Recoveries, n.Loaded = most, most, lossMarks{most, most}
	if text, err := json.Marshal(n); err != nil || len(text) > command.MaxModeNote {
		t.Errorf("%d bytes: %v", len(text), err)
	}
}
