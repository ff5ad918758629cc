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

// side is one row of the table of puts.
type side struct {
	shards   int
	followed bool

	runs      []*result.Run // by round
	peakBytes int64         // of the follower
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
		err := runner.Rounds(r.Runner, r.Rounds, []*side{plain, followed}, func(_ int, s *side) error { return r.measure(ctx, s) })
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
	return fmt.Sprintf("%s put one of %s keys %s for %v", plural.Of(r.Callers, "client"), report.Count(float64(r.Keys)), pace, r.window())
}

// window is a whole number of intervals, so that it holds the same number of deltas wherever it begins.
func (r *run) window() time.Duration { return time.Duration(r.Deltas) * r.Every }

// measure adds a round to a side.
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
	s.runs = append(s.runs, puts)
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

// put warms up for half an interval, so that no end of the window meets a delta of a new follower.
func (r *run) put(ctx context.Context, c *cluster.Cluster) (*result.Run, error) {
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: c.Endpoints("miruvor"), Callers: r.Callers})
	if err != nil {
		return nil, err
	}
	defer kv.Close()
	l, err := load.New(load.Config{
		Target: "miruvor", Connections: []target.KV{kv}, Servers: c.Processes,
		Mix: "put", Keys: r.Keys, Callers: r.Callers, Rate: r.Rate, Warmup: r.Every / 2, Duration: r.window(),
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
		report.Count(puts.OpsPerSecond), report.Figure(cpuMicros(puts)), report.Micros(int64(p99Micros(puts))), puts.OtherCPUPercent)
	return puts, nil
}

func perSecond(r *result.Run) float64      { return r.OpsPerSecond }
func cpuMicros(r *result.Run) float64      { return r.CPUPerOp[result.Total] }
func followerMicros(r *result.Run) float64 { return r.CPUPerOp[followerKind] }
func p99Micros(r *result.Run) float64      { return float64(r.Latency[result.All].P99) }

func (s *side) cells(plain *side) []string {
	cpuRatio, inFollower, p99Ratio, peak := "-", "-", "-", "-"
	if s.followed {
		cpuRatio, p99Ratio = s.ratio(plain, cpuMicros), s.ratio(plain, p99Micros)
		inFollower, peak = report.Figure(s.median(followerMicros))+" us", report.Bytes(s.peakBytes)
	}
	return []string{
		strconv.Itoa(s.shards), s.backup(), report.Count(s.median(perSecond)), report.Figure(s.median(cpuMicros)) + " us", cpuRatio, inFollower,
		report.Micros(int64(s.median(p99Micros))), p99Ratio, peak,
	}
}

func (s *side) median(figure func(*result.Run) float64) float64 {
	var values []float64
	for _, puts := range s.runs {
		values = append(values, figure(puts))
	}
	return result.SpreadOf(values).Median
}

func (s *side) ratio(base *side, figure func(*result.Run) float64) string {
	var ratios []float64
	for round, puts := range s.runs {
		if by := figure(base.runs[round]); by > 0 {
			ratios = append(ratios, figure(puts)/by)
		}
	}
	return report.Ratio(result.SpreadOf(ratios))
}
