package guard_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// threeRouters share ann's quota. The last one can be cut off from the others.
type threeRouters struct {
	callers [3]*guard.Caller
	cutOff  atomic.Bool
}

func shareAmongThree(t *testing.T, quota *pdpb.Quota) *threeRouters {
	r := &threeRouters{}
	var guards [3]*guard.Guard
	for i := range guards {
		guards[i], r.callers[i] = enforcing(policy("secret", quota))
		guards[i].ShareAmong(len(guards))
	}
	for from, g := range guards {
		go g.ShareQuotas(t.Context().Done(), func(usage []*relaypb.AccountUsage) {
			for to, other := range guards {
				if to != from && (!r.cutOff.Load() || max(from, to) < 2) {
					other.AcceptUsage(fmt.Sprint(from), usage)
				}
			}
		})
		<-time.After(70 * time.Millisecond)
	}
	return r
}

// offer sends each router requests at a rate, in one burst for each period, and returns the admitted rates.
func (r *threeRouters) offer(rates [3]int, period time.Duration, seconds int) (admitted [3]int) {
	for range time.Duration(seconds) * time.Second / period {
		for i, c := range r.callers {
			for range time.Duration(rates[i]) * period / time.Second {
				if c.Charge(func() (string, int, int) { return "get", 1, 10 }) == nil {
					admitted[i]++
				}
			}
		}
		<-time.After(period)
	}
	for i := range admitted {
		admitted[i] /= seconds
	}
	return admitted
}

const steady = 20 * time.Millisecond

func expectRates(t *testing.T, what string, got, want [3]int) {
	t.Helper()
	for i := range got {
		if got[i] < want[i]*9/10 || got[i] > want[i]*11/10 {
			t.Errorf("%s: the routers admit %v, want about %v", what, got, want)
			return
		}
	}
}

func TestRoutersShareARateByDemand(t *testing.T) {
	for _, quota := range []*pdpb.Quota{{RequestsPerSecond: 300}, {BytesPerSecond: 3000}} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			r := shareAmongThree(t, quota)
			expectRates(t, "from the start", r.offer([3]int{250}, steady, 2), [3]int{250})
			for _, step := range []struct {
				what          string
				cutOff        bool
				offered, want [3]int
			}{
				{"one in use", false, [3]int{600}, [3]int{300}},
				{"all in use", false, [3]int{600, 600, 600}, [3]int{100, 100, 100}},
				{"a light one", false, [3]int{600, 50, 0}, [3]int{250, 50, 0}},
				{"a partition", true, [3]int{600, 0, 600}, [3]int{200, 0, 100}},
				{"its end", false, [3]int{0, 0, 600}, [3]int{0, 0, 300}},
			} {
				r.cutOff.Store(step.cutOff)
				r.offer(step.offered, steady, 6)
				expectRates(t, step.what, r.offer(step.offered, steady, 4), step.want)
			}
			if got := r.offer([3]int{600}, steady, 2); got[0] < 200 {
				t.Errorf("after a failover the routers admit %v", got)
			}
		})
	}
}

func TestBurstsOnAllRoutersGetNoMultipleOfARate(t *testing.T) {
	for _, period := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			got := shareAmongThree(t, &pdpb.Quota{RequestsPerSecond: 100}).offer([3]int{200, 200, 200}, period, 40)
			if got[0]+got[1]+got[2] > 125 {
				t.Errorf("with a burst each %v the routers admit %v", period, got)
			}
		})
	}
}

func TestRoutersShareWatchesByDemand(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := shareAmongThree(t, &pdpb.Quota{Watches: 30})
		var releases []func()
		// insist opens watches on the routers, as clients that retry do.
		insist := func(callers ...*guard.Caller) int {
			for range 3 {
				for _, c := range callers {
					releases = append(releases, openWatches(t, c, "quota of 30 watches")...)
				}
				<-time.After(time.Second)
			}
			return len(releases)
		}
		if open := insist(r.callers[0]); open != 30 {
			t.Errorf("one router has %d watches", open)
		}
		if open := insist(r.callers[1:]...); open != 30 {
			t.Errorf("the others have added %d", open-30)
		}
		for _, release := range releases {
			release()
		}
		releases = nil
		<-time.After(5 * time.Second)
		if open := insist(r.callers[:]...); open != 30 {
			t.Errorf("all routers at once have %d watches", open)
		}
	})
}
