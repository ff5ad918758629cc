// Package counts compares the work that two builds do for each common call: allocations, messages, log entries and syncs.
// Unlike CPU time, these counts hardly depend on the machine, so a rise of a few percent can fail the gate of a release.
//
// The calls are in calls.go, the metrics in counters.go, and what counts as a rise in limits.go.
package counts

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload counts`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "counts",
		Short: "Compare the allocations, messages and syncs of common calls with those of another build",
		Long: `Starts a cluster of each build, repeats each common call with one caller, and
reads the daemons' metrics before and after. Fails if a count has risen by more
than its margin.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Before, "before", "", "`directory` with the binaries to compare with, such as those of the last release")
			runner.Number(f, &s.Calls, "calls", 5000, "repetitions of a put or get; fewer make the counts less exact")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of a call that must all show a rise before the study fails")
			f.Only("count only the calls of these `interfaces`", interfaces)
		},
		Validate: func() error {
			if s.Before == "" {
				return errors.New("--before is missing: give the directory that `scripts/build-commit COMMIT` prints")
			}
			return nil
		},
		Run: s.run,
	}
}

type study struct {
	*runner.Runner
	Before string
	Calls  int
}

// build is the cluster of one build, with its calls.
type build struct {
	cluster *cluster.Cluster
	calls   []call
}

func (s *study) run(ctx context.Context) (*result.Study, error) {
	before, err := s.start(ctx, s.Before)
	if err != nil {
		return nil, fmt.Errorf("--before: %w", err)
	}
	now, err := s.start(ctx, s.BinDir)
	if err != nil {
		return nil, err
	}
	known, err := explanationsFor(ctx, before.cluster)
	if err != nil {
		return nil, err
	}
	table := result.Table{Title: "Counts for one call", Intro: "Each cell has the count of --before, and then that of this build.", Numbers: 1}
	var rises []string
	for i, c := range now.calls {
		compared := comparison{call: c.name, times: max(1, s.Calls/c.weight), known: known}
		for range s.Rounds { // A disturbance, such as a moved leader, does not recur.
			counts, err := count(ctx, i, compared.times, before, now)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.name, err)
			}
			compared.before, compared.now = counts[0], counts[1]
			s.Say("%v", compared)
			if len(compared.rises()) == 0 {
				break
			}
		}
		runner.AddRow(&table, compared.cells()...)
		rises = append(rises, compared.rises()...)
	}
	study := &result.Study{Title: "Counts beside another build", Tables: []result.Table{table}, Intro: []string{fmt.Sprintf(
		"Three stores with %d shards, and a router. One caller repeats a put or get %s times, and larger calls less often. "+
			"Values have %d bytes. Counts of stores are sums of all three, and include their heartbeats.",
		runner.Shards, report.Count(float64(s.Calls)), valueBytes)}}
	for _, e := range known {
		study.Intro = append(study.Intro, e.reason)
	}
	if len(rises) > 0 {
		return study, runner.CheckError{Err: fmt.Errorf("calls have become more expensive:\n  %s\n"+
			"Remove the cause, or explain it in tools/miruload/studies/counts/limits.go", strings.Join(rises, "\n  "))}
	}
	return study, nil
}

func (s *study) start(ctx context.Context, binDir string) (b build, err error) {
	if b.cluster, err = s.StartSmall(ctx, cluster.Layout{BinDir: binDir, HTTP: true, Etcd: s.Only.Has("etcd")}); err != nil {
		return b, err
	}
	b.calls, err = s.connect(ctx, b.cluster)
	return b, err
}

// count returns each build's counts for the call with that index. The builds wait for each other after every call. So
// the same time passes in all clusters, and they send as many heartbeats, however busy the machine is.
func count(ctx context.Context, index, times int, builds ...build) ([]counts, error) {
	repeat := func(times int) error {
		for n := range times {
			var group errgroup.Group
			for _, b := range builds {
				group.Go(func() error { return b.calls[index].do(ctx, n) })
			}
			if err := group.Wait(); err != nil {
				return err
			}
		}
		return nil
	}
	if err := repeat(min(times, keys)); err != nil { // This fills pools and caches, and wakes the shards.
		return nil, err
	}
	meters := make([]meter, len(builds))
	for i, b := range builds {
		if err := meters[i].start(ctx, b.cluster); err != nil {
			return nil, err
		}
	}
	err := repeat(times)
	all := make([]counts, len(builds))
	for i := 0; err == nil && i < len(builds); i++ {
		all[i], err = meters[i].perCall(ctx, times)
	}
	return all, err
}
