package big

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// The method "report" turns the benchmark's results into a table and charts. They cover all four phases: loading the
// keys, restarting the stores, random reads and scans.
func (r *run) report() *result.Study {
	seen := r.watcher.samples()
	return &result.Study{
		Title: report.Count(float64(r.Keys)) + " keys on three stores",
		Intro: []string{
			fmt.Sprintf("Keys of %d B with values of %d B, 16 shards, %s of the Go client. Each key is kept three times.",
				r.KeyBytes, r.ValueBytes, plural.Of(r.Callers, "caller")),
			"The keys are loaded in random order; all stores are killed at once and restarted with a cold page cache; " +
				"keys are read at random, then scanned in key order until the window ends.",
			"Phases: " + r.when() + ".",
		},
		Tables: []result.Table{r.figures(seen)},
		Charts: charts(seen),
	}
}

func (r *run) when() string {
	var text string
	for i, p := range r.phases {
		if i > 0 {
			text += ", "
		}
		text += fmt.Sprintf("%s %.0f to %.0f s", p.name, p.begin.Seconds(), p.end.Seconds())
	}
	return text
}

func (r *run) figures(seen []sample) result.Table {
	reads := r.reads.Latency[result.All]
	t := result.Table{Title: "Figures", Header: []string{"what", "figure"}, Numbers: 1}
	add := func(what, figure string) { t.Rows = append(t.Rows, []string{what, figure}) }
	add("load: keys per second", report.Count(float64(r.Keys)/r.loading.Seconds()))
	add("load: time", r.loading.Round(time.Second).String())
	add("load: server CPU us per key", report.Figure(r.loadCost))
	add("kill -9 of all stores: serving again after", report.Micros(r.serving.Microseconds()))
	add("read at random: keys per second", report.Count(r.reads.OpsPerSecond))
	add("read at random: server CPU us per key", report.Figure(r.reads.CPUPerOp[result.Total]))
	add("read at random: p50, p99, p99.9", fmt.Sprintf("%s, %s, %s", report.Micros(reads.P50), report.Micros(reads.P99), report.Micros(reads.P999)))
	add("scan: records per second", report.Count(r.scanRate()))
	add("scan: MiB per second", report.Figure(r.scanRate()*float64(r.KeyBytes+r.ValueBytes)/(1<<20)))
	if len(seen) > 0 {
		greatest, last := int64(0), seen[len(seen)-1]
		for _, m := range seen {
			greatest = max(greatest, slices.Max(m.stores))
		}
		add("memory of a store: most, at the end", report.Bytes(greatest)+", "+report.Bytes(slices.Max(last.stores)))
		add("memory of the router at the end", report.Bytes(last.router))
		perKey := float64(last.disk) / float64(r.Keys) / 3
		add("disk: bytes per key and replica", fmt.Sprintf("%s (%d B are key and value)", report.Figure(perKey), r.KeyBytes+r.ValueBytes))
	}
	return t
}

// The function "charts" turns the benchmark's periodic samples into charts of memory use, disk use and the rate of
// loading keys. The rate is a moving average over ten seconds.
func charts(seen []sample) []result.Chart {
	const mib = 1 << 20
	rate := result.Chart{Title: "Keys loaded per second, over time", X: "seconds", Y: "keys per second"}
	memory := result.Chart{Title: "Memory over time", X: "seconds", Y: "MiB resident"}
	disk := result.Chart{Title: "Disk over time, all stores", X: "seconds", Y: "MiB"}
	byKeys := result.Chart{Title: "Memory of a store by keys loaded", X: "keys", Y: "MiB resident"}
	const wide = 10 * time.Second
	from := 0
	for i, m := range seen {
		for m.at-seen[from].at > wide {
			from++
		}
		x := m.at.Seconds()
		if passed := m.at - seen[from].at; passed > 0 && m.loaded > seen[from].loaded {
			rate.Add("load", x, float64(m.loaded-seen[from].loaded)/passed.Seconds())
		}
		for n, bytes := range m.stores {
			memory.Add(fmt.Sprintf("store %d", n+1), x, float64(bytes)/mib)
		}
		memory.Add("router", x, float64(m.router)/mib)
		disk.Add("disk", x, float64(m.disk)/mib)
		if i == 0 || m.loaded > seen[i-1].loaded {
			byKeys.Add("greatest store", float64(m.loaded), float64(slices.Max(m.stores))/mib)
		}
	}
	return []result.Chart{rate, memory, disk, byKeys}
}
