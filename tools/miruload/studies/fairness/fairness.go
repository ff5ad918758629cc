// Package fairness measures how much a greedy tenant slows quiet ones, with the default settings.
package fairness

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload fairness`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "fairness",
		Short: "Measure quiet tenants beside a greedy one",
		Long: `Starts three stores and two routers, with users and without quotas. One tenant
floods, deletes and compares ranges, lists, writes large values, runs scripts,
flushes, lets many keys expire, or watches, through each protocol that can.
Quiet tenants put and get small keys in its namespace, in its shard, on its
stores and at its router. Fails if one of them gets an error, or if a shard's
log holds more work than --max-backlog.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.match, "only", "", "run only the cases whose name contains this `text`")
			runner.Number(f, &s.size.keys, "elements", 100_000, "keys of a large range; the long list has ten times as many elements")
			runner.Number(f, &s.size.clients, "clients", 128, "callers of the greedy tenant, in the cases with many")
			runner.Number(f, &s.maxBacklog, "max-backlog", 0, "most request units that a write may wait for in a log; 0 allows any").AtLeast(0)
			runner.Number(f, &s.Window, "duration", 4*time.Second, "least time of each case")
		},
		Run: s.run,
	}
}

type study struct {
	*runner.Runner
	match      string
	size       size
	maxBacklog int

	running *cluster.Cluster
	table   result.Table
}

const (
	shards = 4
	memory = "--memory=2GiB"
	// The greedy tenant uses only the first router.
	greedyRouter, otherRouter = 0, 1
)

func (s *study) run(ctx context.Context) (_ *result.Study, err error) {
	// With less memory, a daemon refuses the longest strings.
	layout := cluster.Layout{Stores: 3, Routers: 2, Shards: shards, Etcd: true, HTTP: true, StoreFlags: []string{memory}, RouterFlags: []string{memory}}
	if s.running, err = s.StartDaemons(ctx, layout); err != nil {
		return nil, err
	}
	if err := s.addTenants(ctx); err != nil {
		return nil, fmt.Errorf("add the tenants: %w", err)
	}
	s.table = result.Table{Title: "Quiet tenants", Numbers: 1, Intro: "Each place shows the p99 of the quiet tenant's calls. " +
		"The ratio divides the worst of them by the worst without a greedy tenant. " +
		"The backlog is the most work that a write waited for in a shard's log, in request units, rounded up to a power of two."}
	err = s.measureAll(ctx)
	return &result.Study{Title: "Fairness", Tables: []result.Table{s.table}, Intro: []string{fmt.Sprintf(
		"For at least %v a case, each quiet tenant starts %d puts and gets a second through the greedy tenant's protocol, "+
			"whether or not earlier ones have ended. A large range has %s keys. All clients share one process.",
		s.Window, quietPerSecond, report.Count(float64(s.size.keys)))}}, err
}

// chosen returns the protocol's behaviours that --only selects.
func (s *study) chosen(p protocol) []behaviour {
	return slices.DeleteFunc(p.behaviours(s.size), func(b behaviour) bool { return !strings.Contains(p.name+": "+b.name, s.match) })
}

func (s *study) measureAll(ctx context.Context) (err error) {
	// These come first, because the stores go on compacting after a greedy tenant has stopped.
	undisturbed := map[string]*outcome{}
	for _, p := range protocols {
		if len(s.chosen(p)) == 0 {
			continue
		}
		if undisturbed[p.name], err = s.measure(ctx, p, behaviour{}); err != nil {
			return err
		}
		s.addRow(p.name+": none", undisturbed[p.name], undisturbed[p.name])
	}
	if len(undisturbed) == 0 {
		return fmt.Errorf("no case has %q in its name: try a protocol such as etcd, or a word such as deletion", s.match)
	}
	var failures []string
	for _, p := range protocols {
		for _, b := range s.chosen(p) {
			name := p.name + ": " + b.name
			o, err := s.measure(ctx, p, b)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			s.addRow(name, o, undisturbed[p.name])
			if err := o.quietError(); err != nil {
				failures = append(failures, fmt.Sprintf("%s: %v", name, err))
			}
			if s.maxBacklog > 0 && o.backlog > float64(s.maxBacklog) {
				failures = append(failures, fmt.Sprintf("%s: a backlog of up to %.0f request units", name, o.backlog))
			}
		}
	}
	if len(failures) > 0 {
		return runner.CheckError{Err: fmt.Errorf("quiet tenants were disturbed:\n%s", strings.Join(failures, "\n"))}
	}
	return nil
}

func (s *study) addRow(name string, o, undisturbed *outcome) {
	cells := []runner.Cell{
		runner.Text("greedy tenant", name),
		runner.Text("served", report.Count(float64(len(o.greedy.took)-o.greedy.failed))),
		runner.Text("refused", report.Count(float64(o.greedy.failed))),
	}
	for i, p := range places {
		text := "-"
		if t := o.quiet[i]; t != nil {
			text = report.Micros(t.percentile(99).Microseconds())
		}
		cells = append(cells, runner.Text(p.name, text))
	}
	runner.AddRow(&s.table, append(cells,
		runner.Text("ratio", report.Figure(float64(o.worst(99))/float64(undisturbed.worst(99)))),
		runner.Text("slowest", report.Micros(o.worst(100).Microseconds())),
		runner.Text("backlog", fmt.Sprintf("%.0f", o.backlog)))...)
	s.Say("%s", strings.Join(s.table.Rows[len(s.table.Rows)-1], "  "))
	if o.greedy.lastErr != nil {
		s.Say("  last refusal: %v", o.greedy.lastErr)
	}
}
