package failover

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// These are the performance targets for how long a shard may be unwritable, at the 99th percentile. wantedKilled
// applies if the shard's leader is killed, and wantedPlanned if the leader is stopped gracefully.
const (
	wantedKilled  = time.Second
	wantedPlanned = 50 * time.Millisecond
)

func (r *run) report() *result.Study {
	s := &result.Study{}
	what, wanted := "Time to the first acknowledged write", wantedKilled
	if r.Planned {
		what, wanted = "Longest write while a store stops", wantedPlanned
		s.Title = fmt.Sprintf("%d planned stops of a leader under load", len(r.rounds))
		s.Intro = append(s.Intro, "In each round the store that leads most shards is stopped (SIGTERM), and transfers its leaderships first. "+
			"A prober for each of its shards writes without a pause; the figure of a shard is its slowest write that was under way meanwhile.")
	} else {
		s.Title = fmt.Sprintf("%s of a leader under load", plural.Of(len(r.rounds), "kill"))
		s.Intro = append(s.Intro, "In each round the store that leads most shards is killed (SIGKILL). A prober for each of its shards writes without a pause; "+
			"the figure of a shard is the time from the signal to the first acknowledged write that began when the process was gone.")
	}
	s.Intro = append(s.Intro, fmt.Sprintf("%d further callers write all over the key space. "+
		"Then the store is started again, and the next round waits until the cluster is whole.", r.Callers))

	all := r.sorted()
	s.Tables = []result.Table{distribution(what, wanted, all), r.errorTable()}
	s.Charts = r.charts(what, all)
	return s
}

// sorted returns the length of every shard's outage in every failover, in ascending order.
func (r *run) sorted() []time.Duration {
	var all []time.Duration
	for _, one := range r.rounds {
		all = slices.AppendSeq(all, maps.Values(one.away))
	}
	slices.Sort(all)
	return all
}

func distribution(what string, wanted time.Duration, all []time.Duration) result.Table {
	t := result.Table{
		Title: what, Header: []string{"shards", "p50", "p90", "p99", "max", "wanted p99", ""}, Numbers: 0,
	}
	verdict := "met"
	if at(all, 0.99) > wanted {
		verdict = "missed"
	}
	t.Rows = [][]string{{
		report.Count(float64(len(all))), millis(at(all, 0.5)), millis(at(all, 0.9)), millis(at(all, 0.99)), millis(at(all, 1)),
		"<= " + millis(wanted), verdict,
	}}
	return t
}

func (r *run) errorTable() result.Table {
	sum := map[string]int64{}
	for _, one := range r.rounds {
		for reason, n := range one.errors {
			sum[reason] += n
		}
	}
	t := result.Table{Title: "Errors that the probers saw", Header: []string{"error", "count"}, Numbers: 1}
	for _, reason := range slices.Sorted(maps.Keys(sum)) {
		t.Rows = append(t.Rows, []string{reason, report.Count(float64(sum[reason]))})
	}
	if len(t.Rows) == 0 {
		t.Rows = [][]string{{"none", "0"}}
	}
	return t
}

func (r *run) charts(what string, all []time.Duration) []result.Chart {
	byShare := result.Chart{Title: what + ", by share of the shards", X: "percent", Y: "milliseconds"}
	for i, d := range all {
		byShare.Add("shards", 100*float64(i+1)/float64(len(all)), inMillis(d))
	}
	byRound := result.Chart{Title: what + ", round by round", X: "round", Y: "milliseconds"}
	for i := range r.rounds {
		shards := slices.Sorted(maps.Values(r.rounds[i].away))
		byRound.Add("slowest shard", float64(i+1), inMillis(at(shards, 1)))
		byRound.Add("middle shard", float64(i+1), inMillis(at(shards, 0.5)))
	}
	return []result.Chart{byShare, byRound}
}

// at returns a quantile of sorted values.
func at(sorted []time.Duration, share float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[max(int(math.Ceil(share*float64(len(sorted)))), 1)-1]
}

func inMillis(d time.Duration) float64 { return d.Seconds() * 1e3 }

func millis(d time.Duration) string { return report.Micros(d.Microseconds()) }

// Outages sums up how long shards could not be written.
type Outages struct {
	Count         int
	P50, P99, Max time.Duration
	Errors        int64 // Errors counts the failed probes. A probe is a write that tests whether a shard is available.
}

// Measure kills a store the given number of times under the default load. It returns statistics on how long the
// shards were unwritable, and writes no report.
func Measure(ctx context.Context, base *runner.Runner, kills int) (Outages, error) {
	r := &run{Runner: base, Kills: kills, Callers: defaultCallers}
	if err := r.measure(ctx); err != nil {
		return Outages{}, err
	}
	all := r.sorted()
	o := Outages{Count: len(all), P50: at(all, 0.5), P99: at(all, 0.99), Max: at(all, 1)}
	for _, one := range r.rounds {
		o.Errors += one.failures()
	}
	return o, nil
}
