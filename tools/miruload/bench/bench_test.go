package bench

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

func oneRound(all []contender) []visit { return newBench(Config{Rounds: 1}, all, nil).visits(all) }

func TestABenchStaysWithinItsTimeBudget(t *testing.T) {
	all := contenders(Config{})
	for _, budget := range []time.Duration{3 * time.Minute, 15 * time.Minute, time.Hour} {
		now := time.Unix(0, 0)
		c := newClock(now, budget, oneRound(all))
		deadline := now.Add(budget)
		for _, one := range all {
			now = now.Add(overhead)
			c.starts--
			for range one.jobs() {
				w := c.window(now)
				if w < minWindow || w > maxWindow {
					t.Fatalf("a window of %v", w)
				}
				now = now.Add(w + warmup + between)
				c.jobs--
			}
		}
		if now.After(deadline) {
			t.Errorf("%v took %v", budget, now.Sub(time.Unix(0, 0)))
		}
		if budget == 3*time.Minute && deadline.Sub(now) > 5*time.Second {
			t.Errorf("%v were left unused", deadline.Sub(now))
		}
	}
}

// A slow start shortens the measurements and does not move the deadline.
func TestALateStartShortensTheWindows(t *testing.T) {
	now := time.Unix(0, 0)
	c := newClock(now, 5*time.Minute, oneRound(contenders(Config{})))
	if early, late := c.window(now), c.window(now.Add(time.Minute)); late >= early {
		t.Errorf("%v, a minute later %v", early, late)
	}
}

func TestAnInsufficientTimeBudgetIsRefused(t *testing.T) {
	_, err := Run(t.Context(), Config{BinDir: "/nowhere", Etcd: "true", Redis: "true", Budget: 10 * time.Second, Out: io.Discard})
	if err == nil || !strings.Contains(err.Error(), "too short") {
		t.Errorf("got %v", err)
	}
}

func TestAMissingPeerIsSkippedAndReported(t *testing.T) {
	c := Config{BinDir: "/nowhere", Etcd: "true", Redis: "/nowhere/redis-server"}
	all, missing := c.chosen()
	if len(all) != 1 || all[0].name != "etcd" {
		t.Errorf("chosen %v", all)
	}
	if text := strings.Join(missing, "\n"); !strings.Contains(text, "redis-always") || !strings.Contains(text, "miruvor was not measured") {
		t.Errorf("missing %q", missing)
	}
}

func TestOnlyTheSelectionIsMeasured(t *testing.T) {
	c := Config{BinDir: "/nowhere", Etcd: "true", Redis: "true", Only: []string{"redis-always"}}
	all, missing := c.chosen()
	if len(all) != 1 || all[0].name != "redis-always" || len(missing) != 0 {
		t.Errorf("chosen %v, missing %v", all, missing)
	}
	c.Only = []string{"mongo"}
	if err := c.withDefaults().validate(); err == nil || !strings.Contains(err.Error(), "redis-always") {
		t.Errorf("got %v", err)
	}
}

// Every job needs a cell of its own, or rounds of two loads would mix.
func TestEveryLoadHasItsCell(t *testing.T) {
	all := contenders(Config{})
	b := newBench(Config{}, all, nil)
	jobs := 0
	for _, one := range all {
		jobs += len(one.jobs())
	}
	if len(b.cells) != jobs || len(b.out.Cells) != jobs {
		t.Errorf("%d jobs, %d cells, %d of them reported", jobs, len(b.cells), len(b.out.Cells))
	}
}

func TestAResumedBenchMeasuresOnlyTheMissingRounds(t *testing.T) {
	c := Config{Etcd: "true", Redis: "true", Rounds: 2, Window: time.Second}.withDefaults()
	c.Loads = []Load{{Etcd, Put, 1}, {Etcd, Get, 1}, {RedisEverysec, Put, 1}}
	run := &result.Run{Seconds: 1, Load: result.Load{Keys: c.Keys, KeyBytes: c.KeyBytes, ValueBytes: c.ValueBytes}}
	c.Earlier = &result.Bench{Machine: result.ThisMachine(), Notes: []string{"earlier"}, Cells: []*result.Cell{
		{System: Etcd, Work: Put, Callers: 1, Rounds: []*result.Run{run, run}},
		{System: Etcd, Work: Get, Callers: 1, Rounds: []*result.Run{run}},
		{System: Oxia, Work: Get, Callers: 1, Rounds: []*result.Run{run}},
	}}
	all, _ := c.chosen()
	b := newBench(c, all, nil)
	if err := b.resume(); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, v := range b.visits(all) {
		for _, j := range v.jobs {
			got = append(got, fmt.Sprint(v.round, " ", v.of.name, " ", j.work))
		}
	}
	if want := []string{"0 redis-everysec put", "1 redis-everysec put", "1 etcd get"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, ok := b.out.Cell(Oxia, Get, 1); !ok {
		t.Error("the results of a load that is left out are lost")
	}
	if !slices.Contains(b.out.Notes, "earlier") {
		t.Errorf("the earlier note is not in %q", b.out.Notes)
	}
	c.Window *= 2
	if err := newBench(c, all, nil).resume(); err == nil || !strings.Contains(err.Error(), "a window of 1 s") {
		t.Errorf("resumed with another window: %v", err)
	}
	c.Earlier.Machine.Cores++
	if err := newBench(c, all, nil).resume(); err == nil || !strings.Contains(err.Error(), "another machine") {
		t.Errorf("resumed on another machine: %v", err)
	}
}

func TestLoadsOfOneClusterKeepTheirOrder(t *testing.T) {
	loads := []Load{{MiruvorStream, Put, 1}, {MiruvorUnary, Put, 1}, {MiruvorStream, "ycsb-d", 1}}
	var got []Load
	one := contenders(Config{})[0]
	one.loads = loads
	for _, j := range one.jobs() {
		got = append(got, j.key())
	}
	if !slices.Equal(got, loads) {
		t.Errorf("got %v, want %v", got, loads)
	}
}

func TestTargetsAreEvaluated(t *testing.T) {
	run := func(ops, cpu float64, p50, p99 int64) *result.Run {
		return &result.Run{
			OpsPerSecond: ops, CPUPerOp: map[string]float64{result.Total: cpu},
			Latency: map[string]result.Latency{result.All: {P50: p50, P99: p99}},
		}
	}
	cell := func(system string, r *result.Run) *result.Cell {
		return &result.Cell{System: system, Work: Put, Callers: Many, Rounds: []*result.Run{r}}
	}
	b := &result.Bench{Cells: []*result.Cell{
		cell(MiruvorStream, run(30_000, 30, 8000, 20_000)),
		cell(Etcd, run(5000, 240, 41_000, 113_000)),
		cell(EtcdLeader, run(7000, 120, 15_000, 60_000)),
	}}
	verdicts := judge(b)
	if len(verdicts) != 3 {
		t.Fatalf("%d targets could be judged, want the 3 of put with %d callers", len(verdicts), Many)
	}
	for i, want := range []struct{ ratio, kindest float64 }{{0.125, 0.25}, {6, 30.0 / 7}, {20.0 / 41, 20.0 / 15}} {
		v := verdicts[i]
		if v.Ratio.Median != want.ratio || v.Kindest.Median != want.kindest || !v.Met {
			t.Errorf("%+v, want %+v", v, want)
		}
	}
	b.Cells[0].Rounds[0].OpsPerSecond = 20_000
	b.Cells[0].Rounds[0].CPUPerOp[result.Total] = 60
	missed := slices.DeleteFunc(judge(b), func(v result.Verdict) bool { return v.Met })
	if len(missed) != 2 {
		t.Errorf("slower and dearer, yet missed only %+v", missed)
	}
}

// Without responses, cost and latency are zero. That must not count as success.
func TestARunWithoutResponsesMeetsNoTarget(t *testing.T) {
	none := func(system string) *result.Cell {
		return &result.Cell{System: system, Work: Put, Callers: Many, Rounds: []*result.Run{{Latency: map[string]result.Latency{result.All: {}}}}}
	}
	some := none(Etcd)
	some.Rounds[0] = &result.Run{
		OpsPerSecond: 5000, CPUPerOp: map[string]float64{result.Total: 240},
		Latency: map[string]result.Latency{result.All: {Count: 50_000, P50: 41_000, P99: 113_000}},
	}
	for _, peer := range []*result.Cell{some, none(Etcd)} {
		for _, v := range judge(&result.Bench{Cells: []*result.Cell{none(MiruvorStream), peer}}) {
			if v.Met {
				t.Errorf("%+v", v)
			}
		}
	}
}

func TestNamedLoadsStartOnlyTheirContenders(t *testing.T) {
	c := Config{BinDir: "/nowhere", Etcd: "true", Redis: "true", Oxia: "/nowhere/oxia", Loads: []Load{{EtcdLeader, Put, 1}, {Oxia, Get, Many}}}
	all, missing := c.chosen()
	if len(all) != 1 || len(missing) != 1 || !strings.HasPrefix(missing[0], "oxia was not measured") {
		t.Fatalf("chosen %v, missing %q", all, missing)
	}
	if jobs := all[0].jobs(); len(jobs) != 1 || jobs[0].key() != c.Loads[0] || !jobs[0].first {
		t.Errorf("jobs %v", jobs)
	}
}
