// Package turns compares loads by letting them take turns. Each round measures every load once, and
// Ratios are taken within a round, so that a machine whose speed varies affects all loads alike.
package turns

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// ErrTryAgain is a refusal under contention. It is counted, and any other error ends the run.
var ErrTryAgain = errors.New("TRYAGAIN")

// Load is one row of a table.
type Load struct {
	Name    string
	Cluster *cluster.Cluster // whose CPU time counts
	Callers int
	// Prepare, if set, runs before each turn.
	Prepare func(context.Context) error
	Call    func(ctx context.Context, caller int) error

	Turns []Turn // by round
}

// Turn is one measurement of a load.
type Turn struct {
	Calls, refused int
	Took, CPU      time.Duration
	p99            time.Duration
}

func (t Turn) PerSecond() float64 { return float64(t.Calls) / t.Took.Seconds() }
func (t Turn) CPUMicros() float64 { return float64(t.CPU.Microseconds()) / float64(max(1, t.Calls)) }
func (t Turn) p99Micros() float64 { return float64(t.p99.Microseconds()) }

// Take measures each load in each round, in an order that rotates.
func Take(ctx context.Context, progress io.Writer, rounds int, window time.Duration, loads ...*Load) error {
	for round := range rounds {
		for i := range loads {
			l := loads[(round+i)%len(loads)]
			fmt.Fprintf(progress, "round %d: %s\n", round+1, l.Name)
			if err := l.takeTurn(ctx, window); err != nil {
				return fmt.Errorf("%s: %w", l.Name, err)
			}
		}
	}
	return nil
}

func (l *Load) takeTurn(ctx context.Context, window time.Duration) error {
	if l.Prepare != nil {
		if err := l.Prepare(ctx); err != nil {
			return err
		}
	}
	if _, err := l.Run(ctx, window/10); err != nil { // opens the connections and wakes the shards
		return err
	}
	return l.Record(func() (Turn, error) { return l.Run(ctx, window) })
}

// Record adds a turn, with the CPU time that the cluster spends while measure runs.
func (l *Load) Record(measure func() (Turn, error)) error {
	before, err := usage.Take(l.Cluster.Processes)
	if err != nil {
		return err
	}
	t, err := measure()
	if err != nil {
		return err
	}
	after, err := usage.Take(l.Cluster.Processes)
	if err != nil {
		return err
	}
	spent, err := usage.Between(before, after)
	for _, p := range spent {
		t.CPU += p.CPU
	}
	l.Turns = append(l.Turns, t)
	return err
}

// Run lets each caller make at least one call, and waits for the last.
func (l *Load) Run(ctx context.Context, window time.Duration) (Turn, error) {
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
	t := Turn{Calls: len(all), refused: int(refused.Load()), Took: time.Since(began)}
	if len(all) > 0 {
		slices.Sort(all)
		t.p99 = all[len(all)*99/100]
	}
	return t, err
}

func (l *Load) Median(figure func(Turn) float64) float64 {
	var values []float64
	for _, t := range l.Turns {
		values = append(values, figure(t))
	}
	return result.SpreadOf(values).Median
}

// Cells are the calls per second, their p99 and their CPU time.
func (l *Load) Cells() []string {
	return []string{report.Count(l.Median(Turn.PerSecond)), report.Micros(int64(l.Median(Turn.p99Micros))), l.CPUCell()}
}

func (l *Load) CPUCell() string { return report.Figure(l.Median(Turn.CPUMicros)) + " us" }

// Ratio compares a figure with that of another load, round by round.
func (l *Load) Ratio(base *Load, figure func(Turn) float64) string {
	if base == nil || base == l {
		return "-"
	}
	var ratios []float64
	for round, t := range l.Turns {
		if by := figure(base.Turns[round]); by > 0 {
			ratios = append(ratios, figure(t)/by)
		}
	}
	s := result.SpreadOf(ratios)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", s.Median, s.Min, s.Max)
}

func (l *Load) RefusedCell() string {
	refused := 0
	for _, t := range l.Turns {
		refused += t.refused
	}
	return fmt.Sprint(refused)
}
