package store

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard"
)

// kitchen is a worker with nothing but an applier that stands still.
func kitchen() *worker {
	return &worker{applier: &applier{jobs: newMailbox[job]()}}
}

// dished takes what came to the applier, as who gave it.
func dished(w *worker) (by []*hosted) {
	for _, j := range w.applier.jobs.drain(nil) {
		by = append(by, j.hosted)
	}
	return by
}

func lyingRun(h *hosted) job { return job{hosted: h} }

func awaitedRun(h *hosted) job {
	return job{hosted: h, run: shard.Apply{Bound: []shard.Bound{{Index: 1}}}}
}

func TestWhatNobodyWaitsForLiesUntilItIsEnough(t *testing.T) {
	w, h, other := kitchen(), &hosted{replica: &shard.Replica{}}, &hosted{replica: &shard.Replica{}}
	w.feed(lyingRun(other))
	for range maxLyingRuns - 1 {
		w.feed(lyingRun(h))
	}
	if by := dished(w); len(by) > 0 {
		t.Fatalf("%d runs did not lie", len(by))
	}
	w.feed(lyingRun(h))
	if by := dished(w); len(by) != maxLyingRuns || slices.Contains(by, other) {
		t.Errorf("%d runs were enough, of one replica", len(by))
	}
	w.takeUp()
	if by := dished(w); !slices.Equal(by, []*hosted{other}) {
		t.Errorf("a tick took up %d runs", len(by))
	}
	w.takeUp()
	if by := dished(w); len(by) > 0 || h.place != idle || other.place != idle {
		t.Errorf("%d runs were left, %v, %v", len(by), h.place, other.place)
	}
}

// What somebody waits for goes at once, behind all earlier runs of its replica
// and before those of others.
func TestWhatSomebodyWaitsForTakesItsForerunnersAlong(t *testing.T) {
	w, h, other := kitchen(), &hosted{replica: &shard.Replica{}}, &hosted{replica: &shard.Replica{}}
	w.feed(lyingRun(other))
	w.feed(lyingRun(h))
	w.feed(awaitedRun(h))
	jobs := w.applier.jobs.drain(nil)
	if len(jobs) != 2 || jobs[0].hosted != h || len(jobs[0].run.Bound) > 0 || jobs[1].hosted != h {
		t.Fatalf("%d runs came, in this order: %+v", len(jobs), jobs)
	}
	w.feed(job{hosted: other, task: installSnapshot{}})
	if by := dished(w); !slices.Equal(by, []*hosted{other, other}) {
		t.Errorf("a state to switch to brought %d jobs", len(by))
	}
}

func TestWhoIsStarvedHasNothingToApply(t *testing.T) {
	w, h := kitchen(), &hosted{replica: &shard.Replica{}}
	w.feed(lyingRun(h))
	if jobs := w.starve(h); len(jobs) != 1 || h.place != idle {
		t.Fatalf("%d runs were taken away; its place is %v", len(jobs), h.place)
	}
	w.takeUp()
	if by := dished(w); len(by) > 0 {
		t.Errorf("%d runs came all the same", len(by))
	}
}

// A client's writes are committed while two followers have much to catch up with.
func TestClientsDoNotWaitUntilFollowersHaveCaughtUp(t *testing.T) {
	leader := &hosted{replica: newAlone(t, 1, 66<<20, 1<<20).workers[0].byShard[0].replica}
	w, one, two := kitchen(), &hosted{replica: &shard.Replica{}}, &hosted{replica: &shard.Replica{}}
	w.applier.queued.Store(1)
	for range maxLyingRuns {
		w.feed(lyingRun(one))
		w.feed(lyingRun(two))
	}
	for range 3 {
		w.feed(awaitedRun(leader))
	}
	if by := dished(w); len(by) > 0 {
		t.Fatalf("%d runs came though there was no room", len(by))
	}
	w.applier.queued.Store(0)
	w.feedBacklog()
	if by := dished(w); len(by) != 2*maxLyingRuns+3 || !slices.Equal(by[:6], []*hosted{leader, one, leader, two, leader, one}) {
		t.Errorf("%d runs came, and not the client's first, in turns with the others", len(by))
	}
}
