package scorecard

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/big"
	"github.com/miruvor/miruvor/tools/miruload/studies/failover"
	"github.com/miruvor/miruvor/tools/miruload/studies/scripts"
)

// study is one measurement of `miruload targets`. Its function starts the clusters that it needs, and adds rows to
// the table of performance targets.
type study struct {
	name    string
	measure func(*run, context.Context) error
}

// studies lists the measurements in the order in which they run, the longest last.
func studies() []study {
	return []study{
		{"shards", (*run).shards},
		{"create", (*run).create},
		{"expiry", (*run).expiry},
		{"limiter", (*run).limiter},
		{"large", (*run).large},
		{"deletions", (*run).deletions},
		{"failover", (*run).failover},
		{"disk", (*run).disk},
	}
}

func (r *run) limiter(ctx context.Context) error {
	limiter := row{name: "limiter", work: "rate limiter in Lua, 10,000 keys, 64 connections", against: "Redis, WAIT 1", target: 3}
	if _, err := exec.LookPath(r.Redis); err != nil {
		r.notes = append(r.notes, fmt.Sprintf("The rate limiter was not measured: %v.", err))
		r.rows = append(r.rows, limiter.compare(cpu, nil, nil))
		return nil
	}
	ours, theirs, err := scripts.Limiter(ctx, r.Runner, r.Redis, 64)
	if err != nil {
		return err
	}
	r.rows = append(r.rows, limiter.compare(cpu, ours, theirs))
	return nil
}

// The method "large" measures the throughput of 1 MiB puts, first with 8 concurrent clients and then with 200. Each
// measurement gets a new cluster, so that leftover compactions cannot slow it.
func (r *run) large(ctx context.Context) error {
	few, many := &result.Cell{Callers: 8}, &result.Cell{Callers: 200}
	for range r.Rounds {
		for _, cell := range []*result.Cell{few, many} {
			b, err := bench.Run(ctx, bench.Config{
				BinDir: r.BinDir, Loads: []bench.Load{{System: bench.MiruvorStream, Work: bench.Put, Callers: cell.Callers}},
				Rounds: 1, Window: 2 * r.Window, Keys: 500, ValueBytes: mib, NoFill: true, Out: r.Out,
			})
			if err != nil {
				return err
			}
			cell.Rounds = append(cell.Rounds, b.Cells[0].Rounds...)
		}
	}
	large := row{name: "large", work: "put of 1 MiB, 200 callers", against: "8 callers", target: 0.9, atLeast: true}
	r.rows = append(r.rows, large.compare(throughput, many, few))
	return nil
}

func (r *run) failover(ctx context.Context) error {
	outages, err := failover.Measure(ctx, r.Runner, r.Kills)
	if err != nil {
		return err
	}
	show := func(d time.Duration) string { return report.Micros(d.Microseconds()) }
	p99 := outages.P99.Seconds()
	r.rows = append(r.rows, row{
		name: "failover", work: "first write after kill -9, p99", against: "one second", target: 1,
		ours: show(outages.P99), theirs: show(time.Second), ratio: result.Spread{Median: p99, Min: p99, Max: p99}, errors: outages.Errors > 0,
		notes: []string{fmt.Sprintf("Failover: %s of shards in %s, median %s, maximum %s, %s.", plural.Of(outages.Count, "outage"),
			plural.Of(r.Kills, "kill"), show(outages.P50), show(outages.Max), plural.Of(outages.Errors, "error"))},
	})
	return nil
}

func (r *run) disk(ctx context.Context) error {
	var sides []*big.Reads
	for _, keys := range []uint64{r.FewKeys, r.ManyKeys} {
		reads, err := big.RunReads(ctx, r.Runner, keys)
		if err != nil {
			return err
		}
		sides, r.notes = append(sides, reads), append(r.notes, reads.Notes...)
	}
	with := func(cache string) row {
		return row{
			name: "disk", work: fmt.Sprintf("get, %s keys, page cache %s", report.Count(float64(r.ManyKeys)), cache),
			against: report.Count(float64(r.FewKeys)) + " keys", target: 2,
		}
	}
	few, many := sides[0], sides[1]
	warm := with("warm")
	if many.Evicted || few.Evicted {
		warm.instead = "not warm"
	}
	r.rows = append(r.rows, with("dropped").compare(cpu, &many.Cold, &few.Cold), warm.compare(cpu, &many.Warm, &few.Warm))
	return nil
}
