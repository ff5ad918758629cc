package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

const year = 365 * 24 * time.Hour

// clocked is a pair whose backup writes a delta in each simulated hour.
type clocked struct {
	*pair
	began  time.Time
	passed time.Duration
	// These are the errors of the two wall clocks.
	routerAhead, localAhead time.Duration
}

func newClocked(t *testing.T, o FollowOptions) *clocked {
	x := &clocked{pair: newIdlePair(t), began: time.Now().Truncate(time.Second)}
	x.restart(o)
	return x
}

func (x *clocked) now() time.Time { return x.began.Add(x.passed) }

func (x *clocked) CreateHeldCut(ctx context.Context) (client.Cut, error) {
	cut, err := x.Client.CreateHeldCut(ctx)
	cut.Time = x.now().Add(x.routerAhead)
	return cut, err
}

func (x *clocked) restart(o FollowOptions) {
	started := x.passed
	o.Every = time.Hour
	x.source = x.backupProcess(o)
	x.source.from = x
	x.source.clock = deltaClock{wall: func() time.Time { return x.now().Add(x.localAhead) }, uptime: func() time.Duration { return x.passed - started }}
}

// hours returns the last of n further deltas. Each is followed by a pruning.
func (x *clocked) hours(n int) (d *Delta) {
	for range n {
		x.passed += time.Hour
		x.source.maintenance.pruned = time.Time{}
		d = x.turnOver()
	}
	return d
}

func (x *clocked) mustBeginWith(number uint64) {
	x.t.Helper()
	if first := x.chains()[0].First.Number; first != number {
		x.t.Fatalf("the oldest delta is %d, want %d", first, number)
	}
}

func (x *clocked) mustReach(at time.Time, d *Delta) *Point {
	x.t.Helper()
	p, err := PointAt(x.t.Context(), x.chains(), at)
	if x.must(err); p.Last.link != d.link {
		x.t.Fatalf("%v gives delta %d, want %d", at, p.Last.Number, d.Number)
	}
	return p
}

func TestAStepOfAllClocksPrunesNothingAndEveryDeltaRestores(t *testing.T) {
	for _, step := range []time.Duration{year, -year} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(step, restarts), func(t *testing.T) {
				o := FollowOptions{Keep: 8 * time.Hour, BaseEvery: 2 * time.Hour}
				x := newClocked(t, o)
				var deltas []*Delta
				for _, ahead := range []time.Duration{0, step, 0} {
					if x.routerAhead, x.localAhead = ahead, ahead; restarts {
						x.restart(o)
					}
					deltas = append(deltas, x.hours(1), x.hours(2))
					x.mustReach(Latest, x.source.head)
					x.must(x.catchUp(x.process()))
					x.mustHold(x.source.head)
				}
				x.mustBeginWith(1)
				x.mustReach(x.now(), x.source.head)
				for _, d := range deltas {
					x.mustRestore(d)
					x.mustReach(d.Time.Add(time.Minute), d)
				}
				x.hours(8)
				x.mustBeginWith(9)
			})
		}
	}
}

func TestOneWrongClockMisdatesNoDelta(t *testing.T) {
	x := newClocked(t, FollowOptions{})
	x.hours(1)
	for _, wrong := range []*time.Duration{&x.routerAhead, &x.localAhead} {
		for _, *wrong = range []time.Duration{year, -year, 0} {
			for range 2 {
				if d, err := x.hours(1), x.source.status(nil).Err; !d.Time.Equal(x.now()) || (err == nil) != (*wrong == 0) {
					t.Fatalf("with a clock that is %v ahead, the delta of %v is dated %v: %v", *wrong, x.now(), d.Time, err)
				}
				x.restart(FollowOptions{})
				x.hours(1)
			}
		}
	}
}

func TestATimeThatTheClocksShowedTwiceHasAnAlternative(t *testing.T) {
	x := newClocked(t, FollowOptions{})
	first := x.hours(2)
	x.hours(2)
	x.routerAhead, x.localAhead = -170*time.Minute, -170*time.Minute
	second := x.hours(1)
	if p := x.mustReach(second.Time.Add(time.Minute), second); p.Alternative == nil || p.Alternative.link != first.link {
		t.Errorf("the alternative is %+v", p.Alternative)
	}
	x.mustRestore(first)
	x.mustRestore(second)
}

func TestDamageFromTheTimeOfWrongClocksHidesNoOtherState(t *testing.T) {
	x := newClocked(t, FollowOptions{})
	before := x.hours(2)
	x.routerAhead, x.localAhead = -year, -year
	lost := x.hours(2)
	x.routerAhead, x.localAhead = 0, 0
	after := x.hours(1)
	x.harm("*/"+deltaName(lost.Number), os.Remove)
	x.mustRestore(before)
	x.mustRestore(after)
}

func TestAStandbyPassesAGapAfterTheClocksWereSetBack(t *testing.T) {
	x := newClocked(t, FollowOptions{})
	x.routerAhead, x.localAhead = year, year
	x.hours(2)
	x.must(x.catchUp(x.process()))
	x.routerAhead, x.localAhead = 0, 0
	d := x.endChain()
	x.must(x.catchUp(x.process()))
	x.mustHold(d)
}

func TestAStandbyAppliesADeltaAgainIfItsClockHasSteppedMeanwhile(t *testing.T) {
	x := newSmallPair(t)
	d, s, wrong := x.turnOver(), x.process(), errors.New("wrong clock")
	s.options.CheckClock = func(context.Context) error {
		if s.note.Touched == d.Number {
			return wrong
		}
		return nil
	}
	if err := x.catchUp(s); !errors.Is(err, wrong) || s.Status().Delta == d.Number {
		t.Fatalf("the standby is at delta %d: %v", s.Status().Delta, err)
	}
	x.must(x.catchUp(x.process()))
	x.mustHold(d)
}
