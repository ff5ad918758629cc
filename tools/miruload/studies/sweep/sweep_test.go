package sweep

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// measured is a measurement of puts that cost as much as told at each point.
func measured(name string, cost map[int]float64) *measurement {
	all := axes()
	a := all[slices.IndexFunc(all, func(a axis) bool { return a.name == name })]
	m := newMeasurement(Config{Points: slices.Collect(maps.Keys(cost)), Mixes: []string{"put"}, Callers: 48}, a)
	for point, us := range cost {
		c := &result.Cell{}
		c.AddCost(us)
		m.cells[At{"put", point}] = c
	}
	return m
}

func TestChosenPointsAreComparedWithTheLowest(t *testing.T) {
	table := measured("shards", map[int]float64{128: 30, 16: 20, 32: 22}).table()
	got := []string{table.Title}
	for _, row := range table.Rows {
		got = append(got, row[0]+": "+row[3])
	}
	if want := []string{"Cost by shards, 48 callers", "16: 1.00", "32: 1.10", "128: 1.50"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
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
