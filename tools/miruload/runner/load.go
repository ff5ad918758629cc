package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

// ErrTryAgain is what Load.Call returns if the server has refused a call because of contention. The Load counts this
// error and continues. Any other error ends the measurement.
var ErrTryAgain = errors.New("TRYAGAIN")

// Load is a workload in which several goroutines each repeat a call against one cluster, without pausing. It also
// holds the results of measuring that workload.
type Load struct {
	Name string
	// Cluster is the cluster whose CPU time is measured.
	Cluster *cluster.Cluster
	Callers int
	// Pipelined is the number of commands that each Load.Call sends at once. The default is 1. The measured latency
	// covers all those commands together.
	Pipelined int
	// Prepare, if set, runs before each measurement.
	Prepare func(context.Context) error
	// Call performs the measured operation once. Several goroutines call it in a loop, and each passes its own index
	// as "caller".
	Call func(ctx context.Context, caller int) error
	// Beside is an optional background load that runs during each measurement. Its calls do not count towards the
	// rate or the latency. The cluster's measured CPU time covers both loads.
	Beside *Load
	// Check, if set, verifies the data after Runner.Compare has taken all measurements.
	Check func(context.Context) error

	// Samples holds the result of each repetition of the measurement.
	Samples []Sample
}

func (l *Load) String() string { return l.Name }

// Sample is the result of running a Load once: its number of calls, their latency, and the servers' CPU time.
type Sample struct {
	Calls, refused int
	Took, CPU      time.Duration
	p50, p99       time.Duration
	// ByProcess has the CPU time of each process.
	ByProcess []usage.Spent
}

// PerSecond is the rate of the calls.
func (s Sample) PerSecond() float64 { return float64(s.Calls) / s.Took.Seconds() }

// CPUMicros returns the CPU time per call in microseconds, summed over all servers.
func (s Sample) CPUMicros() float64 { return float64(s.CPU.Microseconds()) / float64(max(1, s.Calls)) }

// Compare takes r.Rounds measurements of each workload, alternating between the workloads. It appends the results to
// Load.Samples. At the end it verifies each workload's data with Load.Check, if that is set.
func (r *Runner) Compare(ctx context.Context, loads ...*Load) error {
	if err := Rounds(r, loads, func(l *Load) error { return l.Measure(ctx, r.Window) }); err != nil {
		return err
	}
	for _, l := range loads {
		if l.Check == nil {
			continue
		}
		if err := l.Check(ctx); err != nil {
			return fmt.Errorf("%v: %w", l, err)
		}
	}
	return nil
}

// Measure runs the workload for the given duration, and adds the result to l.Samples. An unmeasured warm-up comes
// first, which opens the connections and wakes idle shards.
func (l *Load) Measure(ctx context.Context, window time.Duration) error {
	if l.Prepare != nil {
		if err := l.Prepare(ctx); err != nil {
			return err
		}
	}
	warmUp := window / 10
	group, ctx := errgroup.WithContext(ctx)
	if l.Beside != nil {
		group.Go(func() error {
			_, err := l.Beside.Run(ctx, warmUp+window)
			return err
		})
	}
	group.Go(func() error {
		if _, err := l.Run(ctx, warmUp); err != nil {
			return err
		}
		return l.Record(func() (Sample, error) { return l.Run(ctx, window) })
	})
	return group.Wait()
}

// Record takes one measurement with the given function, and appends it to l.Samples. It fills in the CPU time that
// the cluster has used during the call.
func (l *Load) Record(measure func() (Sample, error)) error {
	var s Sample
	cost, err := Charge(l.Cluster.Processes, func() (err error) {
		s, err = measure()
		return err
	})
	if err != nil {
		return err
	}
	s.CPU, s.ByProcess = cost.CPU, cost.ByProcess
	l.Samples = append(l.Samples, s)
	return nil
}

// Run repeats l.Call on l.Callers goroutines for the given duration, and then waits for the calls in flight. Each
// goroutine makes at least one call.
func (l *Load) Run(ctx context.Context, window time.Duration) (Sample, error) {
	var refused atomic.Int64
	began, latencies := time.Now(), make([][]time.Duration, l.Callers)
	group, ctx := errgroup.WithContext(ctx)
	for caller := range l.Callers {
		group.Go(func() error {
			for first := true; first || time.Since(began) < window; first = false {
				sent := time.Now()
				switch err := l.Call(ctx, caller); {
				case errors.Is(err, ErrTryAgain):
					refused.Add(1)
				case err != nil:
					return err
				default:
					latencies[caller] = append(latencies[caller], time.Since(sent))
				}
			}
			return nil
		})
	}
	err := group.Wait()
	all := slices.Concat(latencies...)
	t := Sample{Calls: len(all) * max(1, l.Pipelined), refused: int(refused.Load()), Took: time.Since(began)}
	if len(all) > 0 {
		slices.Sort(all)
		t.p50, t.p99 = all[len(all)/2], all[len(all)*99/100]
	}
	return t, err
}
