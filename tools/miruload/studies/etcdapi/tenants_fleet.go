package etcdapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// requestTimeout is that of Kubernetes' requests. Its shorter ones would make the verdict depend on the machine's speed.
const requestTimeout = time.Minute

// fleet is the API servers of one cluster, and what they have measured together.
type fleet struct {
	name    string
	cluster *cluster.Cluster
	servers []*apiServer

	updates, events, gets, lists, statuses tally
	// connections counts the lost connections and the ended watches. It has no latencies.
	connections tally
	// firstError is the first of all tallies.
	firstError atomic.Pointer[error]

	// alive ends the watches. "repeating" ends the periodic requests, for which "requesters" waits.
	alive, repeating    context.Context
	kill, stopRepeating context.CancelFunc
	requesters          sync.WaitGroup
}

// tally has the latencies and errors of one kind of request.
type tally struct {
	latencies
	errors atomic.Int64
}

func newFleet(ctx context.Context, name string, c *cluster.Cluster, servers int) *fleet {
	f := &fleet{name: name, cluster: c}
	f.alive, f.kill = context.WithCancel(ctx)
	f.repeating, f.stopRepeating = context.WithCancel(f.alive)
	for range servers {
		f.servers = append(f.servers, &apiServer{fleet: f})
	}
	return f
}

func (f *fleet) run() {
	for _, s := range f.servers {
		s.run()
	}
}

// every repeats a request, from a random time within the first period.
func (f *fleet) every(period time.Duration, t *tally, request func(context.Context) error) {
	f.requesters.Go(func() {
		for due := time.Now().Add(rand.N(period)); runner.Sleep(f.repeating, time.Until(due)) == nil; due = due.Add(period) {
			ctx, cancel := context.WithTimeout(f.alive, requestTimeout)
			sent := time.Now()
			if err := request(ctx); err != nil {
				f.fail(t, err)
			} else {
				t.add(sent)
			}
			cancel()
		}
	})
}

func (f *fleet) fail(t *tally, err error) {
	if f.alive.Err() == nil {
		t.errors.Add(1)
		f.firstError.CompareAndSwap(nil, &err)
	}
}

func (f *fleet) forgetLatencies() {
	for _, t := range []*tally{&f.updates, &f.events, &f.gets, &f.lists, &f.statuses} {
		t.take()
	}
}

// addRows reports what has been measured since its previous call.
func (f *fleet) addRows(table *result.Table, phase string) {
	for _, row := range []struct {
		request string
		*tally
	}{
		{"update", &f.updates},
		{"event", &f.events},
		{"get", &f.gets},
		{"consistent list", &f.lists},
		{"status over a new connection", &f.statuses},
		{"open connections and watches", &f.connections},
	} {
		all := row.take()
		runner.AddRow(table, runner.Text("system", f.name), runner.Text("phase", phase), runner.Text("request", row.request),
			runner.Text("count", report.Count(float64(len(all)))), percentile("p50", all, 50), percentile("p99", all, 99), percentile("longest", all, 100),
			runner.Text("errors", fmt.Sprint(row.errors.Swap(0))))
	}
}

// finish ends the requests. It fails if any API server has had an error, or lacks an event.
func (f *fleet) finish(ctx context.Context) error {
	f.stopRepeating()
	f.requesters.Wait()
	if err := f.firstError.Load(); err != nil {
		return runner.CheckError{Err: fmt.Errorf("an API server on %s has had an error: %w", f.name, *err)}
	}
	err := f.cluster.Await(ctx, requestTimeout, func(context.Context) error {
		for _, s := range f.servers {
			if seen, made := s.seen.Load(), s.made.Load(); seen != made {
				return fmt.Errorf("an API server on %s has %d events of %d updates", f.name, seen, made)
			}
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		return runner.CheckError{Err: err}
	}
	return err
}

// close may be called again.
func (f *fleet) close() {
	f.kill()
	f.requesters.Wait()
	var closing sync.WaitGroup
	for _, s := range f.servers {
		closing.Go(s.close)
	}
	closing.Wait()
}
