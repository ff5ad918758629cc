package scheduler

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

var errTimeLimit = errors.New("time limit")

// computer runs jobs that compute on the fake clock, and pays for them.
type computer struct {
	*Scheduler
	t *testing.T
	// computed and charged are the total times of all jobs.
	computed, charged atomic.Int64
}

func newComputer(t *testing.T, cores int) *computer {
	t.Cleanup(func() { time.Sleep(2 * maxIdleTime) }) // on the fake clock, until the last pause ends
	return &computer{Scheduler: New(cores), t: t}
}

func (c *computer) ChargeTime(d time.Duration) { c.charged.Add(int64(d)) }

type computation struct {
	err  error
	took time.Duration
}

// compute starts a job that needs some time of a core.
func (c *computer) compute(user string, needs time.Duration) <-chan computation {
	done, began := make(chan computation, 1), time.Now()
	go func() {
		err := c.run(user, needs)
		done <- computation{err, time.Since(began)}
	}()
	return done
}

// run takes a job through the scheduler. Like a script, the job ends after 5 s. The users with an @ have another namespace.
func (c *computer) run(user string, needs time.Duration) (err error) {
	const step = 100 * time.Microsecond
	u, err := c.Admit(uint64(strings.Count(user, "@")), user)
	defer c.Dismiss(u)
	if err != nil {
		return err
	}
	pacer, ok := c.Start(u, c, nil, time.Now().Add(time.Hour))
	if !ok {
		return errors.New("no run slot")
	}
	defer func() { pacer.End(err) }()
	ctx, cancel := context.WithTimeoutCause(c.t.Context(), 5*time.Second, errTimeLimit)
	defer cancel()
	for left := needs; left > 0 && ctx.Err() == nil; left -= step {
		time.Sleep(step) // work, on the fake clock
		c.computed.Add(int64(step))
		if err := pacer.Pace(ctx.Done()); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func (c *computer) endless(user string, n int) (results []<-chan computation) {
	for range n {
		results = append(results, c.compute(user, time.Hour))
	}
	return results
}

func TestEndlessRunsLeaveAQuarterOfTheCoresAndAreCharged(t *testing.T) {
	for _, cores := range []int{1, 4} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newComputer(t, cores)
			for _, done := range append(c.endless("ann", 8), c.endless("bob", 8)...) {
				if got := <-done; !errors.Is(got.err, errTimeLimit) {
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
	waittest.InVirtualTime(t, func(t *testing.T) {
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
			if got := <-done; errors.Is(got.err, errTimeLimit) {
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
	waittest.InVirtualTime(t, func(t *testing.T) {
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

func TestOneUserLeavesJobsToTheOthers(t *testing.T) {
	s := New(1)
	admit := func(user string) (admitted int) {
		for range MaxJobs {
			u, err := s.Admit(0, user)
			if err != nil {
				s.Dismiss(u)
				break
			}
			admitted++
		}
		return admitted
	}
	if ann, bob := admit("ann"), admit("bob"); ann != maxUserJobs || ann+bob != MaxJobs || s.Jobs() != MaxJobs {
		t.Errorf("admitted %d and %d jobs and counts %d, want %d of the first user and %d in all", ann, bob, s.Jobs(), maxUserJobs, MaxJobs)
	}
}

func TestOneUserLeavesRunSlotsToTheOthers(t *testing.T) {
	s := New(1)
	start := func(user string) (started int) {
		u, _ := s.Admit(0, user)
		for range maxRunning {
			if _, ok := s.Start(u, nil, nil, time.Now()); ok {
				started++
			}
		}
		return started
	}
	if ann, bob := start("ann"), start("bob"); ann != maxUserRunning || ann+bob != maxRunning || !s.Crowded() {
		t.Errorf("started %d and %d runs, want %d of the first user and %d in all", ann, bob, maxUserRunning, maxRunning)
	}
}

func TestAShortRunAllocatesNothing(t *testing.T) {
	s := New(1)
	var pacer Pacer // A transaction also reuses one for all its runs.
	allocations := testing.AllocsPerRun(100, func() {
		u, _ := s.Admit(0, "ann")
		defer s.Dismiss(u)
		var ok bool
		if pacer, ok = s.Start(u, nil, nil, time.Time{}); !ok {
			t.Fatal("no run slot")
		}
		pacer.End(pacer.Pace(nil))
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestANamespaceGainsNoTimeByFurtherUsers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newComputer(t, 2)
		var flood []<-chan computation
		for _, user := range []string{"ann", "bob", "cid", "dan", "eve"} {
			flood = append(flood, c.endless(user, 2)...)
		}
		flood = append(flood, c.endless("fay@wiki", 1)...)
		if got := <-c.compute("fay@wiki", 100*time.Millisecond); got.err != nil || got.took > 450*time.Millisecond {
			t.Errorf("the other namespace's script took %v: %v", got.took, got.err)
		}
		for _, result := range flood {
			<-result
		}
	})
}
