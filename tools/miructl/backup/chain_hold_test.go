package backup

import (
	"context"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// readOnly refuses small files, which permissions would not do for root.
type readOnly struct{ Location }

func (readOnly) WriteFile(context.Context, string, []byte) error { return fs.ErrPermission }

func TestARestoreHoldsItsFilesAgainstPruning(t *testing.T) {
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	var deltas []*Delta
	for i := range 5 {
		f.maintenance.stale = i%2 == 0
		x.do(words("SET", i, i))
		deltas = append(deltas, x.step(f))
	}
	warnings := 0
	hold := func(d *Delta, at Location) (release func()) {
		p, err := PointAt(t.Context(), x.chains(), d.Time)
		if err != nil {
			t.Fatal(err)
		}
		p.chain.at, p.Warn = at, func(string) { warnings++ }
		return p.Hold(t.Context())
	}
	prune := func(first *Delta) {
		t.Helper()
		if err := x.prune(deltas[4]); err != nil || x.chains()[0].First.link != first.link {
			t.Fatalf("the chain begins with delta %d, want %d: %v", x.chains()[0].First.Number, first.Number, err)
		}
	}
	for want, d := range []*Delta{deltas[4], deltas[3]} {
		if hold(d, readOnly{x.at})(); warnings != want {
			t.Errorf("%d warnings for delta %d in a read-only location", warnings, d.Number)
		}
	}
	release := hold(deltas[3], x.at)
	prune(deltas[2])
	x.mustRestore(deltas[3])
	release()
	prune(deltas[4])
}

func TestAHoldLastsOnlyWhileItIsRenewed(t *testing.T) {
	at := Directory(t.TempDir())
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := &Point{Base: Base{Time: time.Now()}, chain: &Chain{at: at}}
		defer p.Hold(t.Context())()
		for i, end := range []time.Duration{-year, holdLife, year} { // killed restores, two of them with wrong clocks
			at.WriteFile(t.Context(), holdName(time.UnixMilli(int64(i)), time.Now().Add(end)), nil)
		}
		seen := seenHolds{}
		if held, err := seen.heldBases(t.Context(), at); len(held) != 4 {
			t.Errorf("at first, %v are held: %v", held, err)
		}
		time.Sleep(holdLife + time.Minute) // the clock is that of synctest
		held, err := seen.heldBases(t.Context(), at)
		if files, _ := os.ReadDir(at.String()); err != nil || len(held) != 1 || !held[p.Base.Time.UnixMilli()] || len(files) != 1 {
			t.Errorf("%v is held by %v: %v", held, files, err)
		}
	})
}
