package overview_test

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/overview"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// measured has three rounds of every load. etcd costs four times as much as the others.
func measured() *result.Bench {
	b := &result.Bench{}
	for _, l := range overview.Loads() {
		c := &result.Cell{System: l.System, Work: l.Work, Callers: l.Callers}
		for _, us := range []float64{330, 300, 290} {
			if l.System == bench.EtcdLeader {
				us *= 4
			}
			c.Rounds = append(c.Rounds, &result.Run{
				Seconds: 10, OpsPerSecond: 12_345, CPUPerOp: map[string]float64{result.Total: us},
				Latency: map[string]result.Latency{result.All: {P50: 900, P99: 12_345}},
			})
		}
		b.Cells = append(b.Cells, c)
	}
	return b
}

func markdown(t *testing.T, b *result.Bench, wanted ...string) string {
	t.Helper()
	var out strings.Builder
	if err := overview.Markdown(&out, b); err != nil {
		t.Fatal(err)
	}
	for _, want := range wanted {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
	return out.String()
}

func TestTheTablesShowTheMediansOfEveryLoad(t *testing.T) {
	text := markdown(t, measured(),
		"| 64 | Miruvor, Go client | 12,300 | 0.900 | 12.3 | 300 (290 to 330) | 12,300 | 0.900 | 12.3 | 300 (290 to 330) |",
		"| etcd, at its leader | 12,300 | 0.900 | 12.3 | 1,200 (1,160 to 1,320) |\n| F: ", // E has no row for Redis
		"by up to 10 %")
	if got, want := strings.Count(text, "12,300"), len(overview.Loads()); got != want || strings.Contains(text, "Incomplete") {
		t.Errorf("%d of %d loads in\n%s", got, want, text)
	}
}

func TestGapsAndFailuresAreNamed(t *testing.T) {
	b := measured()
	b.Cells[0].Rounds = nil
	b.Cells[1].Rounds[0].Errors = map[string]int64{"refused": 7}
	b.Cells[3].Rounds[1].Missing = 5
	markdown(t, b, "| 1 | Miruvor, Go client | - | - | - | - | 12,300", "Incomplete: loads have 0 to 3 rounds",
		"put, 64 clients: 7 failed", "get, 1 client: 5 found no key")
}

func TestTheLoadsOfTheChartSufficeToDrawIt(t *testing.T) {
	few := measured()
	few.Cells = slices.DeleteFunc(few.Cells, func(c *result.Cell) bool {
		return !slices.Contains(overview.ChartLoads(), bench.Load{System: c.System, Work: c.Work, Callers: c.Callers})
	})
	var got, want strings.Builder
	if err := errors.Join(overview.SVG(&got, few), overview.SVG(&want, measured())); err != nil {
		t.Fatal(err)
	}
	if got.String() != want.String() || len(few.Cells) != 20 {
		t.Errorf("%d loads draw\n%s", len(few.Cells), got.String())
	}
}

func TestTheBarsAreProportionalToTheCost(t *testing.T) {
	var out strings.Builder
	if err := overview.SVG(&out, measured()); err != nil {
		t.Fatal(err)
	}
	// A bar is a rectangle that is not white. The groups are its left and right edges.
	bar := regexp.MustCompile(`d="M([\d.]+),[^L]*L[^L]*L([\d.]+),[^"]*" style="fill:#[^F]`)
	var lengths []float64
	for _, edges := range bar.FindAllStringSubmatch(out.String(), -1) {
		var left, right float64
		if _, err := fmt.Sscan(edges[1]+" "+edges[2], &left, &right); err != nil {
			t.Fatal(err)
		}
		lengths = append(lengths, right-left)
	}
	const ours, etcd = 0, 4
	if len(lengths) != 12 || lengths[ours] == 0 || math.Abs(lengths[etcd]/lengths[ours]-4) > 0.01 {
		t.Errorf("lengths %v", lengths)
	}
}

// The report is written after each load, and the first loads are not in the chart.
func TestAChartWithoutBarsCanBeDrawn(t *testing.T) {
	var out strings.Builder
	if err := overview.SVG(&out, &result.Bench{}); err != nil || strings.Contains(out.String(), "NaN") {
		t.Errorf("%v in\n%s", err, out.String())
	}
}
