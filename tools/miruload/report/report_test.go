package report_test

import (
	"bytes"
	"encoding/xml"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// measured is a run as a load leaves it behind.
func measured(target, mix string, callers int, ops, cpu float64) *result.Run {
	r := &result.Run{
		Format: result.Format, Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Machine: result.Machine{CPU: "Abacus <9>", Cores: 2},
		Load:    result.Load{Target: target, Mix: mix, Callers: callers, Connections: 1, Keys: 100_000, KeyBytes: 16, ValueBytes: 100, Distribution: "uniform"},
		Seconds: 10, Operations: int64(10 * ops), OpsPerSecond: ops,
		Latency:  map[string]result.Latency{result.All: {Count: int64(10 * ops), P50: 900, P90: 1500, P99: 12_345, P999: 1_500_000, Max: 2_000_000}},
		CPUPerOp: map[string]float64{result.Total: cpu, "kvnode": cpu},
		Servers:  []result.Server{{Kind: "kvnode", PID: 77, CPUPerOp: cpu, RSSBytes: 3 << 20, CPUPercent: 50}},
	}
	for i := range 20 {
		r.Timeline = append(r.Timeline, result.Interval{Seconds: float64(i+1) / 2, OpsPerSecond: ops, P50: 900, P99: 12_345 + int64(100*i), Max: 20_000})
		percent := 100 * (1 - 1/float64(int(1)<<i))
		r.Percentiles = append(r.Percentiles, result.Percentile{Percent: percent, Micros: int64(500 + 300*i)})
	}
	return r
}

func bench() *result.Bench {
	cell := func(system, work string, runs ...*result.Run) *result.Cell {
		return &result.Cell{System: system, Work: work, Callers: 64, Rounds: runs}
	}
	return &result.Bench{
		Format: result.Format, Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Machine: result.Machine{CPU: "Abacus <9>", Cores: 2},
		Cells: []*result.Cell{
			cell("Miruvor, Go client", "put",
				measured("miruvor", "put", 64, 30_000, 40), measured("miruvor", "put", 64, 34_000, 44), measured("miruvor", "put", 64, 32_000, 42)),
			cell("etcd", "put", measured("etcd", "put", 64, 3000, 200), measured("etcd", "put", 64, 3400, 220), measured("etcd", "put", 64, 3200, 210)),
			cell("etcd", "get"),
		},
		Verdicts: []result.Verdict{
			{Target: "put: at least 5 times", Factor: 5, AtLeast: true, Ratio: result.Spread{Median: 10, Min: 9.5, Max: 10.5}, Met: true},
			{Target: "put: at most 1/6", Factor: 1.0 / 6, Ratio: result.Spread{Median: 0.2, Min: 0.2, Max: 0.2}},
		},
		Notes: []string{"redis was not measured: not installed."},
	}
}

func TestABenchInMarkdown(t *testing.T) {
	var out bytes.Buffer
	if err := report.Markdown(&out, bench()); err != nil {
		t.Fatal(err)
	}
	contains(t, out.String(),
		"| put: at least 5 times | met | >= 5.00 | 10.0 (9.50-10.5) |",
		"| put: at most 1/6 | missed | <= 0.167 | 0.200 |",
		"| put | 64 | Miruvor, Go client | etcd | 0.200 | 10.0 |",
		"| Miruvor, Go client | put | 64 | 42.0 (40.0-44.0) | 32,000 (30,000-34,000) | 0.900 | 12.3 | 1500 | 3.0 MiB |",
		"redis was not measured", "100,000 keys of 16 B", "## How it was measured")
	if strings.Contains(out.String(), "| etcd | get |") {
		t.Error("a cell without rounds is in the report")
	}
}

func TestABenchShowsTheMemoryOfEachServer(t *testing.T) {
	b := bench()
	largest := b.Cells[0].Rounds[1]
	largest.Servers = append(largest.Servers, result.Server{Kind: "router", RSSBytes: 40 << 20})
	var out bytes.Buffer
	if err := report.Markdown(&out, b); err != nil {
		t.Fatal(err)
	}
	contains(t, out.String(), "| Miruvor, Go client | kvnode 3 MiB, router 40 MiB | 43 MiB |", "| etcd | kvnode 3 MiB | 3 MiB |")
}

func TestABenchAsSelfContainedHTML(t *testing.T) {
	var out bytes.Buffer
	if err := report.BenchHTML(&out, bench()); err != nil {
		t.Fatal(err)
	}
	page := out.String()
	contains(t, page, "Abacus &lt;9&gt;", "10.0 (9.50-10.5)", "put, 64 callers: latency by percentile", "<b>etcd</b>", "99.9 %")
	if n := strings.Count(page, "<svg width="); n != 2 {
		t.Errorf("%d charts, want 2", n)
	}
	alone(t, page)
}

func TestARunAsHTML(t *testing.T) {
	r := measured("miruvor", "ycsb-b", 64, 1000, 50)
	r.Errors = map[string]int64{"refused BUSY <now>": 3}
	var out bytes.Buffer
	if err := report.RunHTML(&out, r); err != nil {
		t.Fatal(err)
	}
	contains(t, out.String(), "3 failed: refused BUSY &lt;now&gt;", "kvnode 77", "Latency over time", "Throughput over time")
	alone(t, out.String())
}

// A run in which nothing succeeded has no latencies to draw.
func TestARunWithOnlyErrorsAsHTML(t *testing.T) {
	r := &result.Run{
		Seconds: 1, Errors: map[string]int64{"refused NO_QUORUM": 9},
		Latency:  map[string]result.Latency{result.All: {}},
		Timeline: []result.Interval{{Seconds: 1, Errors: 9}},
	}
	var out bytes.Buffer
	if err := report.RunHTML(&out, r); err != nil {
		t.Fatal(err)
	}
	report.Run(&out, r)
	contains(t, out.String(), "9 failed: refused NO_QUORUM")
}

func TestARunForTheTerminal(t *testing.T) {
	r := measured("miruvor", "put", 64, 12_345, 41.26)
	r.Verify = &result.Verify{Reads: 10, Wrong: 1, Examples: []string{"key 5: not found"}}
	r.OtherCPUPercent = 80
	var out bytes.Buffer
	report.Run(&out, r)
	contains(t, out.String(), "all   12,345   900 us   1.50 ms   12.3 ms   1.50 s   2.00 s",
		"41.3", "50 %", "3.0 MiB", "1 wrong", "key 5: not found", "others took 80 %")
}

// The latencies of an open loop include operations that were due but never sent.
func TestUnsentOperationsDoNotCountAsThroughput(t *testing.T) {
	r := measured("miruvor", "ycsb-a", 64, 1000, 50)
	r.Unsent = 30_000
	r.Latency = map[string]result.Latency{result.All: {Count: 40_000}, "read": {Count: 20_000}, "update": {Count: 20_000}}
	var out bytes.Buffer
	report.Run(&out, r)
	contains(t, out.String(), "all      1,000", "read       500", "update     500")
}

// With one operation or one point, the chart's axes have a range of zero.
func TestASinglePointIsDrawn(t *testing.T) {
	r := measured("miruvor", "put", 1, 1, 50)
	r.Timeline = []result.Interval{{Seconds: 1, OpsPerSecond: 1, P50: 200, P99: 200, Max: 200}}
	r.Percentiles = []result.Percentile{{Percent: 0, Micros: 200}, {Percent: 100, Micros: 200}}
	if err := report.RunHTML(io.Discard, r); err != nil {
		t.Error(err)
	}
	one := result.Chart{Title: "Cost", X: "callers", Y: "us", LogX: true, LogY: true}
	one.Add("put", 1, 0.5)
	if err := report.StudyHTML(io.Discard, &result.Study{Charts: []result.Chart{one}}); err != nil {
		t.Error(err)
	}
}

// The line must drop to zero, not bridge the gap.
func TestAnOutageIsSeenInTheThroughput(t *testing.T) {
	r := measured("miruvor", "put", 64, 1000, 50)
	page := func() string {
		var out bytes.Buffer
		if err := report.RunHTML(&out, r); err != nil {
			t.Fatal(err)
		}
		_, chart, _ := strings.Cut(out.String(), "Throughput over time")
		return chart
	}
	without := page()
	for i := 5; i < 15; i++ {
		r.Timeline[i] = result.Interval{Seconds: r.Timeline[i].Seconds}
	}
	lines := func(chart string) (n int) {
		for _, path := range strings.Split(chart, "<path")[1:] {
			n = max(n, strings.Count(path, "L"))
		}
		return n
	}
	if with := page(); lines(with) != lines(without) {
		t.Errorf("the line has %d points, and %d without the outage", lines(with), lines(without))
	}
}

// A figure that one result lacks is not a change.
func TestComparingSkipsAnUnknownCost(t *testing.T) {
	from, to := bench(), bench()
	for _, r := range to.Cells[0].Rounds {
		r.CPUPerOp = nil
	}
	var out bytes.Buffer
	report.Compare(&out, from, to)
	if strings.Contains(out.String(), "-100") {
		t.Error(out.String())
	}
}

func TestComparingSeparatesChangeFromNoise(t *testing.T) {
	from, to := bench(), bench()
	for _, r := range to.Cells[0].Rounds {
		r.CPUPerOp[result.Total] /= 2 // far outside of what the rounds differ by
		r.OpsPerSecond *= 1.05        // within
	}
	var out bytes.Buffer
	if n := report.Compare(&out, from, to); n != 2 {
		t.Errorf("%d loads in common, want 2", n)
	}
	contains(t, out.String(), "42.0 -> 21.0   -50.0 %", "32,000 -> 33,600   ~")
	if strings.Contains(out.String(), "different") {
		t.Errorf("the same machine and load, yet: %s", out.String())
	}
}

func TestComparingWarnsOfIncomparableResults(t *testing.T) {
	from, to := bench(), bench()
	to.Machine.Cores = 64
	to.Cells[1].Rounds[0].Load.Keys = 5
	to.Cells[0].Rounds[0].OtherCPUPercent = 90
	var out bytes.Buffer
	report.Compare(&out, from, to)
	contains(t, out.String(), "different machines", "different loads, etcd, put", "Others used the machine")
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%.6000s", part, text)
		}
	}
}

// alone checks that a page is well formed and names nothing to be fetched.
func alone(t *testing.T, page string) {
	t.Helper()
	for _, way := range []string{"src=", "href=", "@import", "url(", "<script"} {
		if strings.Contains(page, way) {
			t.Errorf("the page fetches something: %s", way)
		}
	}
	d := xml.NewDecoder(strings.NewReader(page))
	d.Strict, d.AutoClose, d.Entity = false, xml.HTMLAutoClose, xml.HTMLEntity
	for {
		if _, err := d.Token(); err == io.EOF {
			return
		} else if err != nil {
			t.Fatalf("not well formed: %v", err)
		}
	}
}
