package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const year = 365 * 24 * time.Hour

// datedWorld has a replacement, a loss and an abandoned split, all dated by a clock that was off by the given time.
type datedWorld struct{ *world }

func newDatedWorld(t *testing.T, off time.Duration) datedWorld {
	w := formed(t)
	w.now = time.Now()
	at := w.now.Add(off)
	w.register(4, 1)
	MarkReplaced(w.stores[4].record, at)
	w.shards[1].record.EarlierLosses = []*metapb.Loss{{AtMs: uint64(at.UnixMilli() - 1)}}
	w.shards[1].record.Split = &metapb.Split{State: metapb.SplitState_SPLIT_STATE_VOID, EndedMs: at.UnixMilli()}
	return datedWorld{w}
}

func (w datedWorld) wantsRecent(now time.Time, recent bool) {
	w.Helper()
	w.wants(w.Replacements().checkRecent(&store{replace: &replaceRequest{}}, now) != nil, recent)
	w.wants(len(w.Inspect(now).Losses()) > 0, recent)
	w.wants(now.Sub(w.splitInfo(w.shards[1], now).FailedAt) < time.Hour, recent)
}

func TestAStepOfTheClockNeitherEndsNorProlongsASafeguard(t *testing.T) {
	for _, step := range []time.Duration{year, -year} {
		w := newDatedWorld(t, 0)
		w.PinDates(0, w.now)
		now := waittest.StepWallClock(t, w.now, step)
		w.wantsRecent(now, true)
		w.wantsRecent(now.Add(LossShown+time.Second), false)
	}
}

func TestANewDriverWithAWrongClockKeepsTheSafeguards(t *testing.T) {
	for _, step := range []time.Duration{year, -year} {
		w := newDatedWorld(t, 0)
		now := waittest.StepWallClock(t, w.now, step)
		w.PinDates(0, now) // no process has reported yet
		w.PinDates(-step, now)
		w.wantsRecent(now, true)
	}
}

func TestADateInTheFutureProlongsNothing(t *testing.T) {
	w := newDatedWorld(t, year)
	w.wantsRecent(w.now, false)

	w = newDatedWorld(t, 12*time.Hour)
	w.wantsRecent(w.now, true)
	w.wantsRecent(w.now.Add(LossShown+time.Second), false)
}

func TestARequestedVerificationEndsAfterTheClockStepsBack(t *testing.T) {
	x := newVerifyRig(t)
	_, err := x.verifier.Request(&pdpb.VerifyShardsRequest{Shards: []uint64{1}}, x.now.Add(year))
	x.wants(err, nil)
	x.wants(x.verify(), slices.Repeat([]string{verdictGood.Word()}, 3))
}

func TestACopyWithoutRoomIsVerifiedAfterTheClockStepsBack(t *testing.T) {
	w := formed(t)
	for store := 1; store <= 2; store++ {
		r := running(1, store, 1, 1)
		r.Applied, r.Durable = 50, 50
		w.report(store, false, r)
	}
	sealed := told(3, 50, 1)
	sealed.RoomNeeded = 1 << 20
	w.report(3, false, sealed)
	w.shards[1].room.since = w.now.Add(year)
	pass := &pdpb.VerifyPass{BeganMs: w.now.UnixMilli()}
	roomMaker{w.View, w.shards[1], w.now}.verify(&verification{record: &pdpb.VerifyRecord{Last: pass}})
	w.wants(w.shards[1].room.pass == pass, true)
}
