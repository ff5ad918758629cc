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

// ErrTryAgain is a refusal under contention. A Load counts this error and continues. Any other error ends the run.
var ErrTryAgain = errors.New("TRYAGAIN")

// Load describes concurrent callers that each repeat a call against one cluster without a pause. It also holds the
// measurements of those calls.
type Load struct {
	Name string
	// Cluster is the cluster whose CPU time is measured.
	Cluster *cluster.Cluster
	Callers int
	// Pipelined is the number of commands that the function in the field Call sends at once. The default is 1. The
	// measured latency covers all those commands together.
	Pipelined int
	// Prepare, if set, runs before each measurement.
	Prepare func(context.Context) error
	// Call is what each caller repeats.
	Call func(ctx context.Context, caller int) error
	// Beside, if set, is a second load that runs during each measurement. Its calls are not counted, but the CPU time
	// that they cost the cluster is included.
	Beside *Load
	// Check, if set, verifies the data after Runner.Compare has taken all measurements.
	Check func(context.Context) error

	// Samples has one measurement for each round.
	Samples []Sample
}

func (l *Load) String() string { return l.Name }

// Sample is one measurement of a load.
type Sample struct {
	Calls, refused int
	Took, CPU      time.Duration
	p50, p99       time.Duration
	// ByProcess has the CPU time of each process.
	ByProcess []usage.Spent
}

// PerSecond is the rate of the calls.
func (s Sample) PerSecond() float64 { return float64(s.Calls) / s.Took.Seconds() }

// CPUMicros is the CPU time of all servers for one call.
func (s Sample) CPUMicros() float64 { return float64(s.CPU.Microseconds()) / float64(max(1, s.Calls)) }

// Compare measures each load r.Rounds times, alternating between the loads. It then runs each load's Check function.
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

// Measure measures the load for the given duration, and adds the result to l.Samples. A warm-up first opens the
// connections and wakes quiesced shards.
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

// Record runs the callback, and adds the callback's result to l.Samples. That sample also gets the CPU time that the
// cluster has spent meanwhile.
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

// Run repeats the calls for the given duration, and then waits for the calls in flight. Each caller makes at least
// one call.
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
