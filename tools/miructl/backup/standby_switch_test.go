package backup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestASwitchDuringATakeoverWaitsForTheLastWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSmallPair(t)
		known := x.step(x.source)
		x.step(x.source) // The takeover makes readers withhold this delta.
		successor := x.backupProcess(FollowOptions{})
		x.must(successor.takeOver(t.Context()))
		early, err := successor.makeCut(t.Context())
		x.must(err)
		x.must(x.Redis.Set(t.Context(), "last", "write", 0).Err())

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		awaited := make(chan *Delta, 1)
		go func() {
			d, err := AwaitDelta(ctx, x.Client, x.at, known, 0)
			if err != nil {
				t.Error(err)
			}
			awaited <- d
		}()
		synctest.Wait()
		x.must(successor.writeDelta(t.Context(), early, nil, ""))
		want := x.step(successor)
		if got := <-awaited; got != nil && got.Number != want.Number {
			t.Errorf("the switch accepts delta %d, and only delta %d has the last write", got.Number, want.Number)
		}
	})
}
