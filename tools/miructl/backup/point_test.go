package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// threeDeltas returns a chain with a base at its first delta, and the directory of its epoch.
func threeDeltas(t *testing.T) (x *followed, deltas []*Delta, epoch string) {
	x = newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	for i := range 3 {
		x.do(words("SET", "key", i))
		deltas = append(deltas, x.step(f))
	}
	return x, deltas, filepath.Join(x.at.String(), f.epoch)
}

func TestAnOlderDeltaDoesNotStandInForADamagedLastOne(t *testing.T) {
	x, deltas, epoch := threeDeltas(t)
	if err := os.Truncate(filepath.Join(epoch, deltaName(3)), 100); err != nil {
		t.Fatal(err)
	}
	_, err := PointAt(t.Context(), x.chains(), deltas[2].Time.Add(time.Hour))
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), deltaName(3)) || !strings.Contains(err.Error(), deltas[1].Time.Format(TimeFormat)) {
		t.Errorf("the error must name the file and the time before it: %v", err)
	}
	x.mustRestore(deltas[1])
}

func TestABaseUnderTheNumberOfALaterDeltaIsDamage(t *testing.T) {
	x, deltas, epoch := threeDeltas(t)
	if err := os.Rename(filepath.Join(epoch, baseName(1)), filepath.Join(epoch, baseName(3))); err != nil {
		t.Fatal(err)
	}
	for _, d := range deltas {
		if p, err := PointAt(t.Context(), x.chains(), d.Time); !errors.Is(err, ErrDamaged) {
			t.Errorf("the time of delta %d gives %+v, %v", d.Number, p, err)
		}
	}
}

// threeBases returns a chain of six deltas, of which the odd ones have a base.
func threeBases(t *testing.T) (x *followed, deltas []*Delta) {
	x = newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	for i := range 6 {
		f.maintenance.stale = i%2 == 0
		x.do(words("SET", i, i), words("DEL", i-3))
		deltas = append(deltas, x.step(f))
	}
	return x, deltas
}

func TestOlderBasesReplaceDamagedOnes(t *testing.T) {
	x, deltas := threeBases(t)
	for _, base := range []uint64{5, 3} {
		x.harm("*/"+baseName(base)+"/part-000001", flipBit)
		x.mustRestore(deltas[5])
	}
	x.harm("*/delta-000000002-*", os.Remove)
	if _, _, err := x.restore(deltas[5].Time); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), baseName(5)) {
		t.Errorf("without a way around the damage: %v", err)
	}
}

func TestPruningIsNotTakenForDamage(t *testing.T) {
	x, deltas := threeBases(t)
	ctx, chains := t.Context(), x.chains()
	p, err := PointAt(ctx, chains, deltas[1].Time)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	prune := func(context.Context) error { return x.prune(deltas[2]) }
	errs := map[string]error{}
	_, errs["the writes"] = Restore(ctx, holding(), p, RestoreOptions{Checked: prune}, new(bulk.Progress))
	p.Close()
	_, errs["the first pass"] = Restore(ctx, holding(), p, RestoreOptions{}, new(bulk.Progress))
	_, errs["the attachments"] = p.Attachments(ctx)
	_, errs["the manifests"] = PointAt(ctx, chains, deltas[1].Time)
	errs["a verification"] = chains[0].Verify(ctx, new(bulk.Progress))
	for overtaken, err := range errs {
		if !errors.Is(err, ErrPruned) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), deltas[2].Time.Format(TimeFormat)) {
			t.Errorf("%s: %v", overtaken, err)
		}
	}
}
