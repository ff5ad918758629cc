package sweep

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// measured is a measurement of puts that cost as much as told at each point.
func measured(name string, cost map[int]float64) *measurement {
	m := &measurement{cells: map[cell]*result.Cell{}}
	for _, a := range axes() {
		if a.name == name {
			m.axis = a
		}
	}
	for point, us := range cost {
		r := &result.Run{CPUPerOp: map[string]float64{result.Total: us}}
		m.cells[cell{"put", point}] = &result.Cell{Rounds: []*result.Run{r}}
	}
	return m
}

func TestGrowthComparesTheTwoSelectedPoints(t *testing.T) {
	for cost, verdict := range map[float64]string{39: "1.30 times as much", 40: "missed", 26: "met"} {
		said := measured("shards", map[int]float64{1: 1, 8: 30, 64: cost, 256: 900}).verdict()
		if !strings.Contains(said, verdict) {
			t.Errorf("%g us beside 30: %s", cost, said)
		}
	}
	if said := measured("shards", map[int]float64{8: 30}).verdict(); said != "" {
		t.Errorf("one of the points was left out, yet: %s", said)
	}
	if said := measured("callers", map[int]float64{1: 30, 64: 50}).verdict(); said != "" {
		t.Errorf("nothing is asked of callers, yet: %s", said)
	}
}

func TestInvalidSweepsAreRefused(t *testing.T) {
	for what, c := range map[string]Config{
		"weather": {Only: []string{"weather"}}, "rounds": {Rounds: 21}, "window": {Window: time.Microsecond}, "at most": {Most: -1},
	} {
		c.Out = io.Discard
		if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
