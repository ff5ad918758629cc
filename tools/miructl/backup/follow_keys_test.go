package backup

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestANewKeyAloneRestoresOnceTheStatusSaysSo(t *testing.T) {
	x := newFollowed(t)
	x.step(x.backupProcess(FollowOptions{Options: Options{Recipients: x.newKey()}}))
	f := x.backupProcess(FollowOptions{Options: Options{Recipients: x.newKey()}})
	if err := f.takeOver(t.Context()); err != nil || !f.status(nil).NeedsFormerKey {
		t.Fatalf("before the new base, the status is %+v: %v", f.status(nil), err)
	}
	x.do(words("SET", "key", 1))
	x.mustRestore(x.step(f))
	if f.status(nil).NeedsFormerKey {
		t.Error("the former key is still needed after the new base")
	}
}

func TestDeltasOfASpareWithAnotherKeyMakeABaseDue(t *testing.T) {
	x := newFollowed(t)
	discarded, current := x.newKey(), x.newKey()
	start := func(r Recipients) *Delta {
		x.do(words("INCR", "key"))
		return x.step(x.backupProcess(FollowOptions{Options: Options{Recipients: r}}))
	}
	start(current)
	for _, r := range []Recipients{discarded, current} { // both stop before their base is complete
		d := start(r)
		os.RemoveAll(d.at.Sub(baseName(d.Number)).String())
	}
	x.mustRestore(start(current))
	if start(current); len(x.chains()[0].Bases) != 2 {
		t.Errorf("after a restart with the same key, there are %d bases", len(x.chains()[0].Bases))
	}
}

func TestAProcessThatLosesAnEmptyLocationLeavesTimeForTheFirstDelta(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := newBackupProcess(nil, Directory(t.TempDir()), FollowOptions{Every: time.Second})
		for _, want := range []time.Duration{0, time.Second, 3 * time.Second} {
			began := time.Now()
			if err := p.awaitPredecessor(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("it has waited %v, want %v: %v", time.Since(began), want, err)
			}
			p.becomeSpare()
		}
	})
}

func TestAWaitingProcessShowsThatItRuns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var idle, full int
		p := &backupProcess{options: FollowOptions{Idle: func(context.Context, Status) { idle++ }, Report: func(context.Context, Status) { full++ }}}
		p.maintenance.job = &maintenanceJob{result: make(chan func(), 1)}
		p.maintenance.job.result <- func() { p.maintenance.inventory = &inventory{} }
		if p.idle(t.Context(), time.Minute); idle != 5 || full != 1 {
			t.Errorf("%d idle and %d full reports in a minute in which a base has ended", idle, full)
		}
	})
}
