package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAStoreCatchesUpUntilItHasAppliedWhatItMissed(t *testing.T) {
	w := newWorld(t)
	w.form()
	leader := running(1, 1, 1, 1)
	leader.NeedsSnapshot = []uint64{reserved(1, 3).Peer}
	w.report(1, false, leader)
	w.wants(w.stores[3].catchingUp(w.now), true)

	// Its log is complete, and grows by 10 entries a second. It applies 100 a second.
	for second := range uint64(20) {
		r := running(1, 3, 1, 1)
		r.Commit = 1000 + 10*second
		r.Applied = min(100*second, r.Commit-1)
		w.pass(time.Second)
		w.report(3, false, r)
		if got, want := w.stores[3].catchingUp(w.now), second < 13; got != want {
			t.Errorf("second %d, applied %d of %d: catching up is %v, want %v", second, r.Applied, r.Commit, got, want)
		}
	}
}

func TestAStoreCatchesUpWhileItLacksEntriesThatAreInMemory(t *testing.T) {
	for _, c := range []struct {
		match, applied uint64
		want           bool
	}{{0, 10, true}, {10, 10, true}, {9990, 10, false}, {0, 9990, false}} {
		w := newWorld(t)
		w.form()
		leader, follower := running(1, 1, 1, 1), running(1, 3, 1, 1)
		follower.Commit, follower.Applied = c.applied, c.applied
		leader.Commit = 10000
		leader.Followers = []*pdpb.FollowerProgress{{Peer: follower.Peer, Match: c.match}}
		w.report(3, false, follower)
		w.report(1, false, leader)
		w.wants(w.stores[3].catchingUp(w.now), false) // the entries may be in flight
		w.report(1, false, leader)
		if got := w.stores[3].catchingUp(w.now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
