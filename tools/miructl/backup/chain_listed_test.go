package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// hiding says for a number of reads that a file does not exist, and lists it all the same.
type hiding struct {
	Location
	name  string
	reads *atomic.Int64
}

func hide(at Location, name string, reads int64) hiding {
	h := hiding{at, name, new(atomic.Int64)}
	h.reads.Store(reads)
	return h
}

func (h hiding) Sub(name string) Location { return hiding{h.Location.Sub(name), h.name, h.reads} }

func (h hiding) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == h.name && h.reads.Add(-1) >= 0 {
		return nil, fs.ErrNotExist
	}
	return h.Location.Open(ctx, name)
}

// latest returns the number of the delta that a restore without a time takes.
func latest(ctx context.Context, at Location) (uint64, error) {
	chains, err := ReadChains(ctx, at, nil)
	if err != nil {
		return 0, err
	}
	p, err := PointAt(ctx, chains, Latest)
	if err != nil {
		return 0, err
	}
	return p.Last.Number, nil
}

func TestAListedManifestIsReadAgainAndThenReported(t *testing.T) {
	x, _, _ := threeDeltas(t)
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, name := range []string{deltaName(3), deltaName(1), manifestName} {
			if n, err := latest(t.Context(), hide(x.at, name, 3)); n != 3 || err != nil {
				t.Errorf("after three failed reads of %s: delta %d, %v", name, n, err)
			}
			if n, err := latest(t.Context(), hide(x.at, name, 1000)); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
				t.Errorf("without a read of %s: delta %d, %v", name, n, err)
			}
		}
	})
}

// vanishing removes a file just before it is read.
type vanishing struct {
	Location
	name string
}

func (v vanishing) Sub(name string) Location { return vanishing{v.Location.Sub(name), v.name} }

func (v vanishing) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == v.name {
		_ = v.Remove(ctx, name)
	}
	return v.Location.Open(ctx, name)
}

func TestANewestDeltaThatVanishesIsNotTakenForPruned(t *testing.T) {
	x, _, _ := threeDeltas(t)
	if n, err := latest(t.Context(), vanishing{x.at, deltaName(3)}); !errors.Is(err, ErrDamaged) {
		t.Errorf("delta %d, %v", n, err)
	}
}

func TestOtherFilesShowThatTheNewestManifestsAreLost(t *testing.T) {
	for name, hasBase := range map[string]bool{"its base": true, "the next delta's data": false} {
		t.Run(name, func(t *testing.T) {
			x := newSmallPair(t)
			x.source.maintenance.stale = hasBase
			x.turnOver()
			if !hasBase {
				x.turnOver()
			}
			x.harm("*/delta-00000000[23].json", os.Remove)
			if n, err := latest(t.Context(), x.at); !errors.Is(err, ErrDamaged) {
				t.Errorf("a restore takes delta %d: %v", n, err)
			}
			if err := x.process().Promote(t.Context(), PromoteOptions{}); !errors.Is(err, ErrDamaged) {
				t.Errorf("a promotion ends with %v", err)
			}
			d := x.step(x.backupProcess(FollowOptions{}))
			x.must(x.process().Promote(t.Context(), PromoteOptions{}))
			x.mustHold(d)
		})
	}
}

func TestAPromotionDoesNotPassOverAnUnreadableDelta(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSmallPair(t)
		d, whole := x.turnOver(), x.at
		x.at = hide(whole, deltaName(d.Number), 1000)
		if err := x.process().Promote(t.Context(), PromoteOptions{}); !errors.Is(err, ErrDamaged) {
			t.Fatalf("without a read: %v", err)
		}
		x.at = hide(whole, deltaName(d.Number), 3)
		x.must(x.process().Promote(t.Context(), PromoteOptions{}))
		x.mustHold(d)
	})
}

func TestAReloadDoesNotReplaceAStandbyByAnOlderState(t *testing.T) {
	x := newSmallPair(t)
	x.turnOver()
	d := x.turnOver()
	x.must(x.catchUp(x.process()))
	x.harm("*/"+deltaName(d.Number), flipBit)
	if err := x.process().Reload(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
	x.mustHold(d)
	x.harm("*/delta-000000003*", os.Remove)
	x.must(x.process().Reload(t.Context()))
}

func TestALinkToNowhereDoesNotEndAChainEarly(t *testing.T) {
	for _, pattern := range []string{"term-000002-????????", "term-000002-*/" + deltaName(5)} {
		x, _, _ := threeDeltas(t)
		f := x.backupProcess(FollowOptions{})
		x.step(f)
		x.step(f)
		x.harm(pattern, func(path string) error { return errors.Join(os.RemoveAll(path), os.Symlink("unmounted", path)) })
		waittest.InVirtualTime(t, func(t *testing.T) {
			if n, err := latest(t.Context(), x.at); err == nil {
				t.Errorf("%s: a restore takes delta %d", pattern, n)
			}
			if chains, err := ListChains(t.Context(), x.at, nil); err == nil && chains[0].Check() == nil {
				t.Errorf("%s: the chain is listed as complete", pattern)
			}
		})
	}
}
