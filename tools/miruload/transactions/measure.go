package transactions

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
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// errTryAgain is a refusal under contention. It is counted, and any other error ends the run.
var errTryAgain = errors.New("TRYAGAIN")

// load is one row of a table.
type load struct {
	name    string
	cluster *cluster.Cluster // whose CPU time counts
	callers int
	// prepare, if set, runs before each turn.
	prepare func(context.Context) error
	call    func(ctx context.Context, caller int) error

	turns []turn // by round
}

// turn is one measurement of a load.
type turn struct {
	calls, refused int
	took, cpu      time.Duration
	p99            time.Duration
}

func (t turn) perSecond() float64 { return float64(t.calls) / t.took.Seconds() }
func (t turn) cpuMicros() float64 { return float64(t.cpu.Microseconds()) / float64(max(1, t.calls)) }
func (t turn) p99Micros() float64 { return float64(t.p99.Microseconds()) }

// takeTurns measures each load in each round, in an order that rotates.
func (s *study) takeTurns(ctx context.Context, loads ...*load) error {
	for round := range s.Rounds {
		for i := range loads {
			l := loads[(round+i)%len(loads)]
			fmt.Fprintf(s.Out, "round %d: %s\n", round+1, l.name)
			if err := l.takeTurn(ctx, s.Window); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
	}
	return nil
}

func (l *load) takeTurn(ctx context.Context, window time.Duration) error {
	if l.prepare != nil {
		if err := l.prepare(ctx); err != nil {
			return err
		}
	}
	if _, err := l.run(ctx, window/10); err != nil { // opens the connections and wakes the shards
		return err
	}
	before, err := usage.Take(l.cluster.Processes)
	if err != nil {
		return err
	}
	t, err := l.run(ctx, window)
	if err != nil {
		return err
	}
	after, err := usage.Take(l.cluster.Processes)
	if err != nil {
		return err
	}
	spent, err := usage.Between(before, after)
	for _, p := range spent {
		t.cpu += p.CPU
	}
	l.turns = append(l.turns, t)
	return err
}

// run lets each caller make at least one call, and waits for the last.
func (l *load) run(ctx context.Context, window time.Duration) (turn, error) {
	var refused atomic.Int64
	began, latencies := time.Now(), make([][]time.Duration, l.callers)
	group, ctx := errgroup.WithContext(ctx)
	for caller := range l.callers {
		group.Go(func() error {
			for first := true; first || time.Since(began) < window; first = false {
				sent := time.Now()
				switch err := l.call(ctx, caller); {
				case errors.Is(err, errTryAgain):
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
	t := turn{calls: len(all), refused: int(refused.Load()), took: time.Since(began)}
	if len(all) > 0 {
		slices.Sort(all)
		t.p99 = all[len(all)*99/100]
	}
	return t, err
}

func (l *load) median(figure func(turn) float64) float64 {
	var values []float64
	for _, t := range l.turns {
		values = append(values, figure(t))
	}
	return result.SpreadOf(values).Median
}

// cells are the calls per second, their p99 and their CPU time.
func (l *load) cells() []string {
	return []string{report.Count(l.median(turn.perSecond)), report.Micros(int64(l.median(turn.p99Micros))), l.cpuCell()}
}

func (l *load) cpuCell() string { return report.Figure(l.median(turn.cpuMicros)) + " us" }

// ratio compares a figure with that of another load, round by round.
func (l *load) ratio(base *load, figure func(turn) float64) string {
	if base == nil || base == l {
		return "-"
	}
	var ratios []float64
	for round, t := range l.turns {
		if by := figure(base.turns[round]); by > 0 {
			ratios = append(ratios, figure(t)/by)
		}
	}
	s := result.SpreadOf(ratios)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", s.Median, s.Min, s.Max)
}

func (l *load) refusedCell() string {
	refused := 0
	for _, t := range l.turns {
		refused += t.refused
	}
	return fmt.Sprint(refused)
}
