package backup

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// The benchmark compares the cost of puts with and without a continuous backup. A "side" is one cluster setup in that
// comparison. If its field "followed" is true, `miructl backup follow` runs during the puts.
type side struct {
	shards   int
	followed bool

	// puts holds the repeated measurements of puts in this setup.
	puts result.Cell
	// peakBytes is the most memory that the backup process has used.
	peakBytes int64
}

func (s *side) String() string { return fmt.Sprintf("%d shards, backup: %s", s.shards, s.backup()) }

func (s *side) backup() string {
	if s.followed {
		return "follow"
	}
	return "none"
}

func (r *run) putsTable(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Puts", Numbers: 2,
		Intro: fmt.Sprintf("%s, in %s. CPU per put includes the follower's. Figures are the median of the rounds, and ratios are to the row above, within a round.",
			r.describeLoad(), plural.Of(r.Rounds, "round")),
		Header: []string{"shards", "backup", "puts/s", "CPU per put", "ratio", "of that in the follower", "p99", "ratio", "peak memory of the follower"},
	}
	for _, shards := range r.Shards {
		plain, followed := &side{shards: shards}, &side{shards: shards, followed: true}
		err := runner.Rounds(r.Runner, []*side{plain, followed}, func(s *side) error { return r.measure(ctx, s) })
		if err != nil {
			return table, err
		}
		table.Rows = append(table.Rows, plain.cells(plain), followed.cells(plain))
	}
	return table, nil
}

func (r *run) describeLoad() string {
	pace := "as fast as they can"
	if r.Rate > 0 {
		pace = report.Count(r.Rate) + " times per second"
	}
	return fmt.Sprintf("%s put one of %s keys %s for %v", plural.Of(r.Callers, "client"), report.Count(float64(r.Keys)), pace, r.putTime())
}

// putTime returns how long the puts are measured. It is a multiple of r.Every, the time between two deltas
// (incremental backups), so that every measurement includes the same number of deltas.
func (r *run) putTime() time.Duration { return time.Duration(r.Deltas) * r.Every }

// The method "measure" starts a new cluster as described by s, with or without a continuous backup. It measures a
// load of puts on that cluster, and appends the result to s.puts.
func (r *run) measure(ctx context.Context, s *side) error {
	running, err := r.start(ctx, s.shards, r.Keys)
	if err != nil {
		return err
	}
	defer running.Stop()
	var f follower
	if s.followed {
		if f, err = r.follow(ctx, running); err != nil {
			return err
		}
	}
	began := time.Now()
	puts, err := r.put(ctx, running)
	if err != nil {
		return err
	}
	s.puts.Rounds = append(s.puts.Rounds, puts)
	if !s.followed {
		return nil
	}
	if err := watchReports(ctx, running, hasDeltaAfter(began)); err != nil {
		return err
	}
	peak, err := usage.PeakRSSBytes(f.Process)
	s.peakBytes = max(s.peakBytes, peak)
	return err
}

func hasDeltaAfter(t time.Time) func(*pdpb.BackupStatus) bool {
	return func(b *pdpb.BackupStatus) bool { return !b.LacksBase && int64(b.NewestMs) > t.UnixMilli() }
}

// The method "put" runs a load of puts on the cluster, and returns the measurements.
//
// Incremental backups happen at intervals of r.Every, and the warm-up lasts half an interval. The measurement
// therefore starts and ends between two backups, rather than in the middle of one.
func (r *run) put(ctx context.Context, c *cluster.Cluster) (*result.Run, error) {
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: c.Endpoints("miruvor"), Callers: r.Callers})
	if err != nil {
		return nil, err
	}
	defer kv.Close()
	l, err := load.New(load.Config{
		Target: "miruvor", Connections: []target.KV{kv}, Servers: c.Processes,
		Mix: "put", Keys: r.Keys, Callers: r.Callers, Rate: r.Rate, Warmup: r.Every / 2, Duration: r.putTime(),
	})
	if err != nil {
		return nil, err
	}
	puts, err := l.Run(ctx)
	if err != nil {
		return nil, err
	}
	if len(puts.Errors) > 0 {
		return nil, fmt.Errorf("puts have failed: %v", puts.Errors)
	}
	r.Say("  %s puts per second, %s us each, p99 %s; other processes took %.0f %% of a core",
		report.Count(puts.OpsPerSecond), report.Figure(result.CPUPerOp(puts)), runner.FormatLatency(result.P99(puts)), puts.OtherCPUPercent)
	return puts, nil
}

func followerMicros(r *result.Run) float64 { return r.CPUPerOp[followerKind] }

func (s *side) cells(plain *side) []string {
	median := func(m result.Metric) float64 { return s.puts.Of(m).Median }
	ratio := func(m result.Metric) string { return report.Ratio(s.puts.Ratio(m, &plain.puts, m)) }
	cpuRatio, inFollower, p99Ratio, peak := "-", "-", "-", "-"
	if s.followed {
		cpuRatio, p99Ratio = ratio(result.CPUPerOp), ratio(result.P99)
		inFollower, peak = runner.FormatCPU(median(followerMicros)), report.Bytes(s.peakBytes)
	}
	return []string{
		strconv.Itoa(s.shards), s.backup(), report.Count(median(result.OpsPerSecond)), runner.FormatCPU(median(result.CPUPerOp)), cpuRatio, inFollower,
		runner.FormatLatency(median(result.P99)), p99Ratio, peak,
	}
}
