package resp

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

var (
	defaults     = cluster.Layout{}
	withLeases   = cluster.Layout{PDFlags: []string{"--reads-lease"}}
	withInterval = cluster.Layout{WALSync: "interval"}
	withAlways   = cluster.Layout{WALSync: "always"}
)

func (s *study) timerSlack(ctx context.Context) (result.Table, error) {
	return s.withAndWithout(ctx, "--timer-slack=0", defaults, cluster.Layout{Flags: []string{"--timer-slack=0"}},
		"BLPOP shows how long a wait of 1 or 2 ms really takes, such as the pause before a retry.",
		alone(set), alone(get), alone(mset), alone(blockFor(time.Millisecond)), alone(blockFor(2*time.Millisecond)), get, set)
}

func (s *study) leases(ctx context.Context) (result.Table, error) {
	return s.withAndWithout(ctx, "--reads-lease", defaults, withLeases, "Leases also slow down a failover, which is not measured here.",
		alone(get), get, getPipelined, set)
}

func (s *study) walSync(ctx context.Context) (result.Table, error) {
	return s.withAndWithout(ctx, "--wal-sync=always", withInterval, withAlways,
		"The cluster without it has --wal-sync=interval. The three stores share the disk of TMPDIR, and latency follows from the time of its syncs.",
		alone(set), set, setPipelined, mset)
}

// withAndWithout runs the workloads on a cluster with a flag and on a cluster without that flag, and compares the
// two.
func (s *study) withAndWithout(ctx context.Context, flag string, without, with cluster.Layout, note string, works ...work) (result.Table, error) {
	table := result.Table{
		Title: "With " + flag, Numbers: 1, Intro: "Each ratio divides the figure with the flag by that without. " + note,
	}
	plain, err := s.startMiruvor(ctx, "without "+flag, without)
	if err != nil {
		return table, err
	}
	changed, err := s.startMiruvor(ctx, flag, with)
	if err != nil {
		return table, err
	}

	for _, w := range works {
		base, l := s.load(w, plain), s.load(w, changed)
		if err := s.Compare(ctx, base, l); err != nil {
			return table, err
		}
		runner.AddRow(&table, runner.Text("work", w.name),
			base.Cell(runner.Rate.As("without: per second")), base.Cell(runner.P99), base.Cell(runner.CPU), base.Cell(runner.P50),
			l.Cell(runner.Rate.As("with the flag: per second")), l.Cell(runner.P99), l.Cell(runner.CPU), l.Cell(runner.P50),
			l.Ratio("ratio of CPU", runner.CPU, base), l.Ratio("ratio of p50", runner.P50, base))
	}
	return table, nil
}
