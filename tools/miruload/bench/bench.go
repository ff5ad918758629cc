package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Run measures everything. It starts and stops all that it measures.
func Run(ctx context.Context, c Config) (*result.Bench, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	all, missing := c.chosen()
	if len(all) == 0 {
		return nil, errors.New("nothing to measure: build the binaries with make build")
	}
	begin := time.Now()
	b := &bench{Config: c, clock: newClock(begin, c.Budget, c.Rounds, all), cells: map[Load]*result.Cell{}}
	if least := b.clock.least(); c.Window == 0 && least > c.Budget {
		return nil, fmt.Errorf("%v is too short: %s of %s would take %v at least", c.Budget, plural.Of(c.Rounds, "round"), plural.Of(len(all), "contender"), least)
	}
	b.out = &result.Bench{
		Format: result.Format, Version: version.Release() + " " + version.Commit(),
		Started: begin.UTC().Truncate(time.Second), Machine: result.ThisMachine(), Notes: missing,
	}
	b.initCells(all)
	for round := range c.Rounds {
		for i := range all {
			if err := b.measure(ctx, round, all[(round+i)%len(all)]); err != nil {
				return nil, err
			}
		}
		if c.AfterRound != nil {
			if err := c.AfterRound(b.out); err != nil {
				return nil, err
			}
		}
	}
	b.out.Verdicts = judge(b.out)
	b.out.Seconds = time.Since(begin).Seconds()
	return b.out, nil
}

// bench is a Run under way.
type bench struct {
	Config
	clock *clock
	out   *result.Bench
	cells map[Load]*result.Cell
}

// initCells makes an empty cell for each job, in the order of the report.
func (b *bench) initCells(all []contender) {
	for _, one := range all {
		for _, j := range one.jobs() {
			cell := &result.Cell{System: j.system, Work: j.work, Callers: j.callers}
			b.cells[j.key()] = cell
			b.out.Cells = append(b.out.Cells, cell)
		}
	}
}

// measure starts one contender, measures all its jobs, and stops it.
func (b *bench) measure(ctx context.Context, round int, one contender) error {
	fmt.Fprintf(b.Out, "round %d of %d: %s\n", round+1, b.Rounds, one.name)
	running, err := one.start(ctx)
	if err != nil {
		return err
	}
	defer running.Stop()
	b.clock.starts--
	for i, j := range one.jobs() {
		r, err := b.job(ctx, running, j, i == 0 && !b.NoFill)
		b.clock.jobs--
		if errors.Is(err, errNotServed) {
			b.note("%s was not measured: this build does not serve its protocol.", j.system)
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", j, err)
		}
		r.LogBytes = running.LogBytes()
		cell := b.cells[j.key()]
		cell.Rounds = append(cell.Rounds, r)
		fmt.Fprintf(b.Out, "  %-48s %8.0f ops/s  %6.1f us/op  p50 %6.2f ms  p99 %6.2f ms\n", j,
			r.OpsPerSecond, r.CPUPerOp[result.Total], result.P50(r)/1e3, result.P99(r)/1e3)
	}
	return nil
}

// errNotServed means that a cluster does not serve a target's protocol.
var errNotServed = errors.New("the protocol is not served")

// note says something once.
func (b *bench) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(b.out.Notes, text) {
		b.out.Notes = append(b.out.Notes, text)
	}
}

func (b *bench) job(ctx context.Context, on *cluster.Cluster, j job, fill bool) (*result.Run, error) {
	endpoints := j.endpoints(on)
	if len(endpoints) == 0 {
		return nil, errNotServed
	}
	var connections []target.KV
	defer func() {
		for _, kv := range connections {
			_ = kv.Close() // nothing is under way any more
		}
	}()
	for range j.connections {
		kv, err := target.Open(ctx, j.target, target.Options{
			Endpoints: endpoints, Callers: j.callers / j.connections, WaitReplicas: j.wait,
		})
		if err != nil {
			return nil, err
		}
		connections = append(connections, kv)
	}
	l, err := load.New(load.Config{
		Target: j.target, Connections: connections, Servers: on.Processes,
		Mix: j.work, Keys: b.Keys, KeyBytes: b.KeyBytes, ValueBytes: b.ValueBytes,
		Callers: j.callers, Warmup: warmup, Duration: cmp.Or(b.Window, b.clock.window(time.Now())),
	})
	if err != nil {
		return nil, err
	}
	if fill {
		if err := l.Fill(ctx); err != nil {
			return nil, err
		}
	}
	return l.Run(ctx)
}
