package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Run runs the whole benchmark. It starts and stops each cluster that it measures.
func Run(ctx context.Context, c Config) (*result.Bench, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	all, missing := c.chosen()
	if len(all) == 0 {
		return nil, errors.New("nothing to measure: build the binaries with make build")
	}
	b := newBench(c, all, missing)
	if err := b.resume(); err != nil {
		return nil, err
	}
	visits := b.visits(all)
	b.clock = newClock(b.began, c.Budget, visits)
	if least := b.clock.needs(minWindow); c.Window == 0 && least > c.Budget {
		return nil, fmt.Errorf("%v is too short: %s of %s would take %v at least", c.Budget, plural.Of(c.Rounds, "round"), plural.Of(len(all), "contender"), least)
	}
	for _, text := range missing {
		fmt.Fprintln(b.Out, text)
	}
	for _, v := range visits {
		if err := b.measure(ctx, v); err != nil {
			return nil, err
		}
	}
	b.out.Verdicts = judge(b.out)
	return b.out, nil
}

// bench holds the state of a running benchmark.
type bench struct {
	Config
	began  time.Time
	before float64 // The field "before" is the time, in seconds, that the benchmark had already run before it was resumed.
	clock  *clock
	out    *result.Bench
	cells  map[Load]*result.Cell
}

// newBench prepares a benchmark run. It creates an empty result for each combination of system, workload and number
// of callers, in the order in which the report lists them.
func newBench(c Config, all []contender, notes []string) *bench {
	b := &bench{Config: c, began: time.Now(), cells: map[Load]*result.Cell{}}
	b.out = &result.Bench{
		Format: result.Format, Version: version.Release() + " " + version.Commit(),
		Started: b.began.UTC().Truncate(time.Second), Machine: result.ThisMachine(), Notes: notes,
	}
	for _, one := range all {
		for _, j := range one.jobs() {
			cell := &result.Cell{System: j.system, Work: j.work, Callers: j.callers}
			b.cells[j.key()] = cell
			b.out.Cells = append(b.out.Cells, cell)
		}
	}
	return b
}

// resume continues an interrupted benchmark, by copying the results in Config.Earlier into the new results. It copies
// all earlier measurements, even those that are not selected this time.
func (b *bench) resume() error {
	if b.Earlier == nil {
		return nil
	}
	if was, is := b.Earlier.Machine, b.out.Machine; was.CPU != is.CPU || was.Cores != is.Cores {
		return fmt.Errorf("the earlier rounds ran on another machine (%s, %s): do not resume here", was.CPU, plural.Of(was.Cores, "core"))
	}
	for _, note := range b.Earlier.Notes {
		b.note("%s", note)
	}
	for _, old := range b.Earlier.Cells {
		for _, r := range old.Rounds {
			if l := r.Load; l.Keys != b.Keys || l.KeyBytes != b.KeyBytes || l.ValueBytes != b.ValueBytes || r.Seconds != b.Window.Seconds() {
				return fmt.Errorf("the earlier rounds had %d keys of %d B, values of %d B and a window of %g s: give the same, or do not resume",
					l.Keys, l.KeyBytes, l.ValueBytes, r.Seconds)
			}
		}
		if cell := b.cells[Load{old.System, old.Work, old.Callers}]; cell != nil {
			cell.Rounds = old.Rounds
		} else {
			b.out.Cells = append(b.out.Cells, old)
		}
	}
	if b.Earlier.Version != b.out.Version {
		b.note("Some rounds were measured by another build than %s.", b.Earlier.Version)
	}
	b.before = b.Earlier.Seconds
	b.out.Version = b.Earlier.Version
	b.out.Started = b.Earlier.Started
	b.out.Seconds = b.before
	return nil
}

// visit is one step of the benchmark: start a system such as etcd, take the measurements in "jobs", and stop the
// system. Each system gets one visit per round.
type visit struct {
	round int
	of    contender
	jobs  []job
}

// The method "visits" returns the benchmark's remaining steps. Each step measures one system in one round. The order of
// the systems rotates from round to round.
func (b *bench) visits(all []contender) (visits []visit) {
	for round := range b.Rounds {
		for i := range all {
			one := all[(round+i)%len(all)]
			jobs := slices.DeleteFunc(one.jobs(), func(j job) bool { return len(b.cells[j.key()].Rounds) > round })
			if len(jobs) > 0 {
				visits = append(visits, visit{round, one, jobs})
			}
		}
	}
	return visits
}

// measure starts one system under test, makes the measurements in v.jobs, and stops the system.
func (b *bench) measure(ctx context.Context, v visit) error {
	left := b.clock.needs(cmp.Or(b.Window, b.clock.window(time.Now()))).Round(time.Second)
	fmt.Fprintf(b.Out, "round %d of %d: %s (%s to go, about %v)\n", v.round+1, b.Rounds, v.of.name, plural.Of(b.clock.jobs, "load"), left)
	running, err := v.of.start(ctx)
	if err != nil {
		return err
	}
	defer running.Stop()
	b.clock.starts--
	for i, j := range v.jobs {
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
		if err := b.record(j, r); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) record(j job, r *result.Run) error {
	cell := b.cells[j.key()]
	cell.Rounds = append(cell.Rounds, r)
	b.out.Seconds = b.before + time.Since(b.began).Seconds()
	fmt.Fprintf(b.Out, "  %-48s %8.0f ops/s  %7.1f us/op  p50 %6.2f ms  p99 %6.2f ms\n", j,
		r.OpsPerSecond, r.CPUPerOp[result.Total], result.P50(r)/1e3, result.P99(r)/1e3)
	if b.Save == nil {
		return nil
	}
	return b.Save(b.out)
}

// errNotServed means that the cluster under test does not serve the client protocol that is to be measured.
var errNotServed = errors.New("the protocol is not served")

// note adds a note to the report, unless the report already has the same note.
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
			_ = kv.Close() // An error from Close does not matter, because all requests have ended.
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
	window := cmp.Or(b.Window, b.clock.window(time.Now()))
	c := load.Config{
		Target: j.target, Connections: connections, Servers: on.Processes,
		Mix: j.work, Keys: b.Keys, KeyBytes: b.KeyBytes, ValueBytes: b.ValueBytes,
		Callers: j.callers, Warmup: warmupFor(window), Duration: window,
	}
	if fill {
		if err := load.Preload(ctx, c); err != nil {
			return nil, err
		}
	}
	l, err := load.New(c)
	if err != nil {
		return nil, err
	}
	return l.Run(ctx)
}
