package fairness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	quietPerSecond = 100
	// quietTimeout ends a call of a tenant that is locked out.
	quietTimeout = 30 * time.Second
	// refusalPause is how long a greedy caller waits after an error.
	refusalPause = 100 * time.Millisecond
)

// outcome has the calls of one case.
type outcome struct {
	greedy tally
	quiet  []*tally // by place; nil where the place does not apply
	// backlog bounds the work, in request units, that a write can have waited for in a shard's log.
	backlog float64
}

func (o *outcome) worst(percent int) (worst time.Duration) {
	for _, t := range o.quiet {
		if t != nil {
			worst = max(worst, t.percentile(percent))
		}
	}
	return worst
}

func (o *outcome) quietError() error {
	for i, t := range o.quiet {
		if t != nil && t.failed > 0 {
			return fmt.Errorf("%d in the place %q, such as: %w", t.failed, places[i].name, t.lastErr)
		}
	}
	return nil
}

// measure runs the quiet tenants for the study's window, or until the greedy tenant's last call has ended.
func (s *study) measure(ctx context.Context, p protocol, b behaviour) (*outcome, error) {
	ctx, end := context.WithCancel(ctx) // It closes the clients.
	defer end()
	connect := func(t tenant, router int) (port, error) {
		c, err := p.connect(ctx, s.running.Endpoints(p.target)[router], t.userName(p.etcd))
		if err == nil { // A user's first login is slow, and the earlier case may have left work.
			err = c.put(ctx, "quiet/0", small)
		}
		return c, err
	}
	heavy, err := connect(greedy, greedyRouter)
	if err != nil {
		return nil, err
	}
	o, quiet := &outcome{quiet: make([]*tally, len(places))}, map[*tally]port{}
	for i, at := range places {
		if at.appliesTo(p.etcd) {
			o.quiet[i] = &tally{}
			if quiet[o.quiet[i]], err = connect(at.tenant, at.router); err != nil {
				return nil, err
			}
		}
	}
	if b.prepare != nil {
		if err := b.prepare(ctx, heavy); err != nil {
			return nil, fmt.Errorf("prepare: %w", err)
		}
	}

	before, err := s.readBacklogs(ctx)
	if err != nil {
		return nil, err
	}

	var probes, callers sync.WaitGroup
	done, until := make(chan struct{}), time.Now().Add(s.Window)
	for t, c := range quiet {
		probes.Go(func() { t.probe(ctx, c, done) })
	}
	for caller := range b.callers {
		callers.Go(func() {
			for again := true; again; again = !b.once && time.Now().Before(until) && ctx.Err() == nil {
				if began := time.Now(); !o.greedy.add(began, b.call(ctx, heavy, caller)) {
					_ = runner.Sleep(ctx, refusalPause) // The loop tests the context.
				}
			}
		})
	}
	callers.Wait()
	err = runner.Sleep(ctx, time.Until(until))
	close(done)
	probes.Wait()
	if err != nil {
		return nil, err
	}
	if b.callers > 0 && o.greedy.failed == len(o.greedy.took) && !b.endless {
		return nil, fmt.Errorf("no call of the greedy tenant has succeeded: %w", o.greedy.lastErr)
	}
	after, err := s.readBacklogs(ctx)
	o.backlog = after.mostSince(before)
	return o, err
}

// tally holds the latencies and errors of one tenant.
type tally struct {
	mu      sync.Mutex
	took    []time.Duration
	failed  int
	lastErr error
}

func (t *tally) add(began time.Time, err error) (served bool) {
	took := time.Since(began)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.took = append(t.took, took)
	if err != nil {
		t.failed, t.lastErr = t.failed+1, err
	}
	return err == nil
}

func (t *tally) percentile(percent int) time.Duration {
	slices.Sort(t.took)
	return t.took[(len(t.took)-1)*percent/100]
}

// probe starts puts and gets in turn at a constant rate. Latency counts from the time at which a call was due.
func (t *tally) probe(ctx context.Context, c port, done <-chan struct{}) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for n, began := 0, time.Now(); ; n++ {
		due := began.Add(time.Duration(n) * time.Second / quietPerSecond)
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, quietTimeout)
			defer cancel()
			if key := fmt.Sprint("quiet/", rand.N(1000)); n%2 == 0 {
				t.add(due, c.put(ctx, key, small))
			} else {
				t.add(due, c.get(ctx, key))
			}
		})
		select {
		case <-done:
			return
		case <-time.After(time.Until(due) + time.Second/quietPerSecond):
		}
	}
}
