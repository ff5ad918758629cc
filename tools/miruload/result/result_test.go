package result_test

import (
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

func TestPercentilesMatchTheValues(t *testing.T) {
	h := hdr.New(1, 1_000_000, 3)
	r := rand.New(rand.NewPCG(1, 1))
	var values []int64
	for range 100_000 {
		v := int64(1000 * math.Exp(r.NormFloat64()))
		values = append(values, v)
		if err := h.RecordValue(v); err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(values)
	// The first value that so many percent do not exceed.
	exact := func(percent float64) float64 {
		return float64(values[int(math.Ceil(percent/100*float64(len(values))-1e-6))-1])
	}
	near := func(what string, got int64, want float64) {
		if math.Abs(float64(got)/want-1) > 0.002 {
			t.Errorf("%s is %d, of the values it is %g", what, got, want)
		}
	}
	l := result.LatencyOf(h)
	near("p50", l.P50, exact(50))
	near("p90", l.P90, exact(90))
	near("p99", l.P99, exact(99))
	near("p99.9", l.P999, exact(99.9))
	near("max", l.Max, float64(values[len(values)-1]))

	points := result.PercentilesOf(h)
	if len(points) < 40 || points[len(points)-1].Micros != l.Max {
		t.Fatalf("%d points up to %v", len(points), points[len(points)-1])
	}
	for i, p := range points[1:] {
		if p.Percent < points[i].Percent || p.Micros < points[i].Micros {
			t.Fatalf("%v comes after %v", p, points[i])
		}
		if p.Percent < 100 {
			near("a point", p.Micros, exact(max(p.Percent, 0.001)))
		}
	}
}

func TestAnEmptyRecordingIsNotAnError(t *testing.T) {
	h := hdr.New(1, 1000, 3)
	if l := result.LatencyOf(h); l.Count != 0 || l.Max != 0 {
		t.Errorf("%+v", l)
	}
	if p := result.PercentilesOf(h); len(p) != 0 {
		t.Errorf("%+v", p)
	}
}

func TestServersAreSummedByKind(t *testing.T) {
	r := result.Run{Operations: 1000, Seconds: 2}
	process := func(kind string, cpu time.Duration) usage.Spent {
		return usage.Spent{Process: usage.Process{Kind: kind}, CPU: cpu, RSSBytes: 10}
	}
	r.Charge([]usage.Spent{process("kvnode", 30*time.Millisecond), process("kvnode", 20*time.Millisecond), process("router", 10*time.Millisecond)})
	want := map[string]float64{"kvnode": 50, "router": 10, result.Total: 60}
	if !reflect.DeepEqual(r.CPUPerOp, want) {
		t.Errorf("%v, want %v", r.CPUPerOp, want)
	}
	if r.Servers[0].CPUPercent != 1.5 || r.RSSBytes() != 30 {
		t.Errorf("%+v", r.Servers)
	}
}

func run(ops, cpu float64) *result.Run {
	return &result.Run{
		Format: result.Format, OpsPerSecond: ops, CPUPerOp: map[string]float64{result.Total: cpu},
		Load: result.Load{Target: "miruvor", Mix: "put", Callers: 64},
	}
}

func TestRatiosAreTakenRoundByRound(t *testing.T) {
	own := &result.Cell{Rounds: []*result.Run{run(100, 1), run(10, 2), run(300, 3)}}
	peer := &result.Cell{Rounds: []*result.Run{run(10, 4), run(5, 4), run(60, 4)}}
	if got, want := own.Ratio(result.OpsPerSecond, peer, result.OpsPerSecond), (result.Spread{Median: 5, Min: 2, Max: 10}); got != want {
		t.Errorf("throughput %+v, want %+v", got, want)
	}
	if got, want := own.Of(result.CPUPerOp), (result.Spread{Median: 2, Min: 1, Max: 3}); got != want {
		t.Errorf("CPU %+v, want %+v", got, want)
	}
	even := &result.Cell{Rounds: own.Rounds[:2]}
	if got := even.Of(result.CPUPerOp).Median; got != 1.5 {
		t.Errorf("the median of 1 and 2 is %g", got)
	}
}

func TestAResultFileRoundTrips(t *testing.T) {
	b := &result.Bench{
		Format: result.Format, Version: "v1", Started: time.Now().UTC().Truncate(time.Second), Machine: result.ThisMachine(),
		Cells:    []*result.Cell{{System: "etcd", Work: "put", Callers: 64, Rounds: []*result.Run{run(1, 2), run(3, 4)}}},
		Verdicts: []result.Verdict{{Target: "faster", Factor: 2, AtLeast: true, Ratio: result.Spread{Median: 1, Min: 1, Max: 1}}},
		Notes:    []string{"a note"},
	}
	file := filepath.Join(t.TempDir(), "report.json")
	if err := result.WriteFile(file, b); err != nil {
		t.Fatal(err)
	}
	got, err := result.ReadFile(file)
	if err != nil || !reflect.DeepEqual(got, b) {
		t.Errorf("%+v came back as %+v: %v", b, got, err)
	}
}

func TestARunIsReadAsABenchOfOneCell(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.json")
	if err := result.WriteFile(file, run(7, 8)); err != nil {
		t.Fatal(err)
	}
	b, err := result.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c, ok := b.Cell("miruvor", "put", 64)
	if !ok || !reflect.DeepEqual(c.Rounds, []*result.Run{run(7, 8)}) {
		t.Errorf("%+v", b)
	}
}

func TestOtherFilesAreRefused(t *testing.T) {
	for text, says := range map[string]string{
		`{"format": 99}`: "format 99",
		`{}`:             "format 0",
		`PNG`:            "not a result",
		`{"format": 1, "title": "How cost grows", "tables": []}`: "a study",
	} {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := result.ReadFile(file); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", text, err, says)
		}
	}
}
