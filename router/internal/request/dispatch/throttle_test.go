package dispatch

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// throttleRig has a clock that only the test moves.
type throttleRig struct {
	*throttle
	now time.Time
}

func newThrottleRig() *throttleRig { return &throttleRig{newThrottle(), time.Unix(1000, 0)} }

const (
	longWork = 16 << 20
	longTime = 200 * time.Millisecond
)

// send enters a write to a key that has the number of its shard.
func (r *throttleRig) send(user string, shard ident.ShardID) (*permit, place) {
	x := &permit{user: user, groups: 1, targets: []target{{subject: subject{user: user, keySum: uint64(shard)}, shard: shard}}}
	return x, r.enter(x, r.now, r.now.Add(10*time.Second))
}

// teach runs one costly write, and lets the lanes become free.
func (r *throttleRig) teach(user string, shard ident.ShardID) {
	x, _ := r.send(user, shard)
	r.leave(x, r.now.Add(longTime), longWork, true)
	r.now = r.now.Add(time.Minute)
}

func (r *throttleRig) wantWait(t *testing.T, user string, shard ident.ShardID, want time.Duration) *permit {
	t.Helper()
	x, at := r.send(user, shard)
	if wait := x.startAt.Sub(r.now); wait != want || at == turnedAway || at == inQueue {
		t.Fatalf("%s at shard %d: place %d, wait %v, want %v", user, shard, at, wait, want)
	}
	return x
}

func TestCostlyWritesLeaveTimeToTheirShardAndToOtherUsers(t *testing.T) {
	r := newThrottleRig()
	r.teach("ann", 1)
	r.teach("ann", 2)
	r.teach("bob", 3)
	r.wantWait(t, "ann", 1, 0)
	second := r.wantWait(t, "ann", 2, minFactor*longTime)
	r.endWait(second, second.startAt)
	r.wantWait(t, "bob", 3, 0)
	r.wantWait(t, "ann", 1, maxShardFactor*longTime)
	r.wantWait(t, "bob", 1, 0) // it is not known to be costly
}

func TestAUserWhoWaitsAlreadyIsTurnedAwayAndAnotherIsNot(t *testing.T) {
	r := newThrottleRig()
	r.teach("ann", 1)
	r.teach("bob", 1)
	r.wantWait(t, "ann", 1, 0)
	second := r.wantWait(t, "ann", 1, maxShardFactor*longTime)
	if _, at := r.send("ann", 1); at != turnedAway {
		t.Fatalf("the third write has place %d", at)
	}
	r.wantWait(t, "bob", 1, 2*maxShardFactor*longTime)
	r.endWait(second, second.startAt)
	r.wantWait(t, "ann", 1, 3*maxShardFactor*longTime)
}

func TestAWriteThatGivesUpReturnsItsTime(t *testing.T) {
	r := newThrottleRig()
	r.teach("ann", 1)
	r.wantWait(t, "ann", 1, 0)
	for range 3 {
		r.endWait(r.wantWait(t, "ann", 1, maxShardFactor*longTime), r.now)
	}
}

func TestAShortCostlyWriteGetsHalfOfItsShard(t *testing.T) {
	r := newThrottleRig()
	x, _ := r.send("ann", 1)
	r.leave(x, r.now.Add(factorStep), transact.CostlyWork, true)
	r.wantWait(t, "ann", 1, 2*factorStep)
}

func TestOneClientAtATimeIsNeverTurnedAway(t *testing.T) {
	r := newThrottleRig()
	for range 5 {
		x, at := r.send("ann", 1)
		if at == turnedAway {
			t.Fatalf("it would have waited for %v", x.startAt.Sub(r.now))
		}
		if at == inLanes {
			r.endWait(x, x.startAt)
		}
		r.now = x.startAt.Add(3 * time.Second)
		r.leave(x, r.now, 128<<20, true)
	}
}

func TestAKeyThatHasBecomeCheapWaitsNoMore(t *testing.T) {
	r := newThrottleRig()
	r.teach("ann", 1)
	r.teach("ann", 2)
	r.leave(r.wantWait(t, "ann", 1, 0), r.now, 0, true)
	for range firstWindow {
		r.wantWait(t, "ann", 1, 0)
	}
	r.wantWait(t, "ann", 2, 0) // the reserved time was returned
}

func TestAWindowGrowsWithCheapWritesAndLeavesNothingBehind(t *testing.T) {
	r := newThrottleRig()
	var pending []*permit
	for range 100 {
		x, _ := r.send("ann", 1)
		pending = append(pending, x)
	}
	r.leaveQueue(pending[99])
	pending = pending[:99]
	for _, want := range []int{2, 4, 8, 16, 32, 37} {
		running := 0
		for running < len(pending) && pending[running].window != nil {
			running++
		}
		if running != want {
			t.Fatalf("%d writes run, want %d", running, want)
		}
		for _, x := range pending[:running] {
			r.leave(x, r.now, 0, true)
		}
		pending = pending[running:]
	}
	if len(r.windows)+len(r.costs)+len(r.freeAt) > 0 {
		t.Errorf("left are %v, %v and %v", r.windows, r.costs, r.freeAt)
	}
}

func TestTheMemoryOfCostsIsBounded(t *testing.T) {
	r := newThrottleRig()
	for shard := range ident.ShardID(maxRemembered + 100) {
		r.teach("ann", shard+1)
	}
	if len(r.costs) > maxRemembered || len(r.freeAt) > maxRemembered+2 {
		t.Errorf("%d costs and %d lanes", len(r.costs), len(r.freeAt))
	}
}
