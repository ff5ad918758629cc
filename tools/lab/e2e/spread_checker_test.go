package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/coord"
)

// shopLoad increments counters at one router, reads each back at the other by another protocol, and takes a lock in turns.
type shopLoad struct {
	counters []*shopCounter
	callers  []*shopCaller
	fence    uint64
	stop     func()
}

func startShopLoad(t *testing.T, a, b *shopClients) *shopLoad {
	l := &shopLoad{counters: []*shopCounter{
		{key: "grpc", add: (*shopClients).addByGRPC, get: (*shopClients).getByRedis},
		{key: "redis", add: (*shopClients).addByRedis, get: (*shopClients).getByHTTP},
		{key: "http", add: (*shopClients).addByHTTP, get: (*shopClients).getByGRPC},
		{key: "orders", add: (*shopClients).addOrder, get: (*shopClients).countOrders},
	}}
	for _, c := range l.counters {
		l.callers = append(l.callers, &shopCaller{name: c.key, step: c.step})
	}
	l.callers = append(l.callers, &shopCaller{name: "lock", step: l.lock})
	var running sync.WaitGroup
	stopped, stop := context.WithCancel(t.Context())
	l.stop = func() {
		stop()
		running.Wait()
	}
	t.Cleanup(l.stop)
	for _, c := range l.callers {
		running.Go(func() { c.run(t, stopped.Done(), a, b) })
	}
	return l
}

func (l *shopLoad) lock(ctx context.Context, s, other *shopClients) error {
	claim, err := coord.NewMutex(s.kv, "lock", coord.Options{}).Lock(ctx)
	if err != nil {
		return err
	}
	if claim.Fence() <= l.fence {
		return fmt.Errorf("%w: the fencing number %d follows %d", errShopViolation, claim.Fence(), l.fence)
	}
	l.fence = claim.Fence()
	if second, err := coord.NewMutex(other.kv, "lock", coord.Options{}).TryLock(ctx); err == nil {
		defer second.Release(ctx)
		if claim.Err() == nil {
			return fmt.Errorf("%w: the lock has two holders", errShopViolation)
		}
	}
	return claim.Release(ctx)
}

func (l *shopLoad) awaitProgress(t *testing.T) {
	for _, c := range l.callers {
		want := c.steps.Load() + 3
		eventually(t, 2*time.Minute, "the client "+c.name, func() error {
			if t.Failed() {
				t.FailNow()
			}
			if steps := c.steps.Load(); steps < want {
				return fmt.Errorf("it has made %d of %d steps", steps, want)
			}
			return nil
		})
	}
}

// checkAt compares a copy of the namespace with what the stopped load had written at a time.
func (l *shopLoad) checkAt(s *shopClients, at time.Time) error {
	ctx := s.t.Context()
	orders, err := s.countOrders(ctx, "orders")
	newest, _ := s.scan("newest/")
	if _, found := newest[fmt.Sprint("newest/", orders)]; !found || len(newest) != 1 {
		err = errors.Join(err, fmt.Errorf("%w: %d orders have left the keys %v", errShopViolation, orders, newest))
	}
	for _, c := range l.counters {
		n, failure := s.getByGRPC(ctx, c.key)
		err = errors.Join(err, failure, c.check(n, at))
	}
	return err
}

// shopCaller repeats a step. Only "steps" may be read while it runs.
type shopCaller struct {
	name  string
	step  func(ctx context.Context, s, other *shopClients) error
	steps atomic.Int64

	failures []error
	waits    []shopWait
}

// shopWait lasts from the start of a step until that one or a later one succeeds.
type shopWait struct{ from, to time.Time }

// asInAFailover matches the errors that an application must expect anyway.
var asInAFailover = regexp.MustCompile(`TRYAGAIN|LOADING|CLUSTERDOWN|UNKNOWN|^(429|503|504)|DEADLINE|BUSY|time limit|EOF|connection reset|broken pipe`)

func (c *shopCaller) run(t *testing.T, stop <-chan struct{}, a, b *shopClients) {
	const pause = 100 * time.Millisecond
	for from := time.Now(); ; a, b = b, a {
		switch err := c.step(t.Context(), a, b); {
		case err == nil:
			c.steps.Add(1)
			c.waits = append(c.waits, shopWait{from, time.Now()})
			from = time.Now().Add(pause)
		case t.Context().Err() != nil:
			return
		case errors.Is(err, errShopViolation) || !asInAFailover.MatchString(err.Error()):
			t.Errorf("the client %s: %v", c.name, err)
			return
		default:
			c.failures = append(c.failures, err)
		}
		select {
		case <-stop:
			return
		case <-time.After(pause):
		}
	}
}

func (c *shopCaller) longestWait(from, to time.Time) (longest time.Duration) {
	for _, w := range c.waits {
		if w.to.After(from) && w.from.Before(to) {
			longest = max(longest, w.to.Sub(w.from))
		}
	}
	return longest.Round(time.Millisecond)
}

// shopCounter has one writer. So its value is at least the last one seen, and at most the number of increments sent.
type shopCounter struct {
	key      string
	add, get shopCall
	now      shopBounds
	history  []shopBounds
}

type shopBounds struct {
	since       time.Time
	least, most int64
}

// hadNoEffect matches refusals by Redis and HTTP.
var hadNoEffect = regexp.MustCompile(`^(TRYAGAIN|LOADING|CLUSTERDOWN)|"kind":"refused"`)

func (c *shopCounter) step(ctx context.Context, s, other *shopClients) error {
	c.record(c.now.least, c.now.most+1)
	n, err := c.add(s, ctx, c.key)
	if err != nil {
		if hadNoEffect.MatchString(err.Error()) {
			c.record(c.now.least, c.now.most-1)
		}
		return err
	}
	c.now.least++
	if err := c.observe(n); err != nil {
		return err
	}
	if n, err = c.get(other, ctx, c.key); err != nil {
		return err
	}
	return c.observe(n)
}

func (c *shopCounter) observe(n int64) error {
	err := c.now.check(c.key, n)
	if err == nil {
		c.record(n, c.now.most)
	}
	return err
}

func (c *shopCounter) record(least, most int64) {
	c.now = shopBounds{time.Now(), least, most}
	c.history = append(c.history, c.now)
}

// check allows for a time that is rounded down to milliseconds.
func (c *shopCounter) check(n int64, at time.Time) error {
	var then shopBounds
	for _, b := range c.history {
		if b.since.Before(at) {
			then.least = b.least
		}
		if b.since.Before(at.Add(time.Millisecond)) {
			then.most = b.most
		}
	}
	return then.check(c.key, n)
}

func (b shopBounds) check(key string, n int64) error {
	if n < b.least || n > b.most {
		return fmt.Errorf("%w: the counter %s is %d, want %d to %d", errShopViolation, key, n, b.least, b.most)
	}
	return nil
}
