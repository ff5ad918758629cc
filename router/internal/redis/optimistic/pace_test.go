package optimistic

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// computer runs jobs that compute on the fake clock, each in a queue of its own.
type computer struct {
	*cluster
	jobs              int
	computed, charged atomic.Int64 // time
}

func newComputer(t *testing.T, cores int) *computer {
	c := &computer{cluster: newCluster(t)}
	c.cpu.setCores(cores)
	return c
}

func (c *computer) ChargeTime(d time.Duration) { c.charged.Add(int64(d)) }

func (*computer) ChargeWork(int) {}

type computation struct {
	err  error
	took time.Duration
}

// compute starts a job that needs some time of a core. Like a script, it ends after 5 s.
func (c *computer) compute(user string, needs time.Duration) <-chan computation {
	const step = 100 * time.Microsecond
	done, began := make(chan computation, 1), time.Now()
	c.jobs++
	c.Submit(&Job{
		Context: c.t.Context(), User: user, Keys: [][]byte{fmt.Append(nil, "key", c.jobs)}, Abandoned: func() bool { return false },
		Payer: c,
		Done:  func(err error) { done <- computation{err, time.Since(began)} },
		Run: func(ctx context.Context, tx *Tx) error {
			ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, errTimeLimit)
			defer cancel()
			for left := needs; left > 0 && ctx.Err() == nil; left -= step {
				time.Sleep(step) // work, on the fake clock
				c.computed.Add(int64(step))
				if err := tx.Pace(ctx.Done()); err != nil {
					return err
				}
			}
			return context.Cause(ctx)
		},
	})
	return done
}

func (c *computer) endless(user string, n int) (results []<-chan computation) {
	for range n {
		results = append(results, c.compute(user, time.Hour))
	}
	return results
}

func TestEndlessRunsLeaveAQuarterOfTheCoresAndAreCharged(t *testing.T) {
	for _, cores := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			c := newComputer(t, cores)
			for _, done := range append(c.endless("ann", 8), c.endless("bob", 8)...) {
				if got := <-done; got.err != errTimeLimit {
					t.Errorf("%v", got)
				}
			}
			computed, charged := time.Duration(c.computed.Load()), time.Duration(c.charged.Load())
			if share := computed.Seconds() / 5 / float64(cores); share < 0.7 || share > 0.8 || charged > computed || charged < computed-16*time.Millisecond {
				t.Errorf("in 5 s on %d cores they computed for %v, and were charged %v", cores, computed, charged)
			}
		})
	}
}

func TestUsersTakeTurnsAndTheExcessOfOneIsRefusedEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newComputer(t, 2)
		flood := c.endless("ann", 2*maxRunning)
		time.Sleep(100 * time.Millisecond) // on the fake clock
		if got := <-c.compute("bob", 100*time.Millisecond); got.err != nil || got.took > 250*time.Millisecond {
			t.Errorf("the long run of another user: %v", got)
		}
		time.Sleep(2 * maxStall) // on the fake clock
		if got := <-c.compute("ann", longAfter/2); got.err != nil || got.took > 4*sliceTime {
			t.Errorf("a short run of the same user: %v", got)
		}
		if got := <-c.compute("ann", time.Hour); got.err == nil || !strings.Contains(got.err.Error(), `user "ann" has 8 long scripts`) || got.took > 4*sliceTime {
			t.Errorf("a further endless run: %v", got)
		}
		admitted := 0
		for _, done := range flood {
			if got := <-done; got.err == errTimeLimit {
				admitted++
			} else if kvpb.DetailOf(got.err).GetReason() != kvpb.Reason_REASON_BUSY || got.took > 3*maxStall {
				t.Fatalf("%v", got)
			}
		}
		if admitted != 8 {
			t.Errorf("%d runs reached the time limit", admitted)
		}
	})
}

func TestLongRunsThatEndAreNeverRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newComputer(t, 1)
		var results []<-chan computation
		for range 100 {
			results = append(results, c.compute("ann", 25*time.Millisecond))
		}
		for _, done := range results {
			if got := <-done; got.err != nil {
				t.Fatalf("%v", got)
			}
		}
	})
}

func TestARunHoldsNoTurnWhileItWaitsForARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newComputer(t, 2)
		start := c.config.Start
		c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
			if string(r.GetGet().GetKey()) != "slow" {
				start(r, o, respond)
				return
			}
			time.AfterFunc(time.Second, func() { start(r, o, respond) })
		}
		reader := c.start("a", func(tx *Tx) error {
			time.Sleep(2 * longAfter) // work, on the fake clock
			if err := tx.Pace(nil); err != nil {
				return err
			}
			return sends(getRequest([]byte("slow")))(tx)
		})
		if got := <-c.compute("bob", 10*time.Millisecond); got.err != nil || got.took > 20*time.Millisecond || <-reader != nil {
			t.Errorf("%v", got)
		}
	})
}
