package report

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"gonum.org/v1/plot/plotter"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

func TestNoTwoLinesLookAlike(t *testing.T) {
	lines := slices.Repeat([]line{{points: plotter.XYs{{X: 1, Y: 1}, {X: 2, Y: 2}}}}, 30)
	var out strings.Builder
	if err := (page{}).write(&out, []chart{{lines: lines}}); err != nil {
		t.Fatal(err)
	}
	for where, style := range map[string]string{"legend": `stroke="#[^>]*`, "chart": `stroke:#\w+;stroke-width:1.5[^>]*`} {
		styles := regexp.MustCompile(style).FindAllString(out.String(), -1)
		slices.Sort(styles)
		if styles = slices.Compact(styles); len(styles) != len(lines) {
			t.Errorf("the %s has %d styles for %d lines: %q", where, len(styles), len(lines), styles)
		}
	}
}

func TestMissingMeasurementsAreShownAsDashes(t *testing.T) {
	b := &result.Bench{Verdicts: []result.Verdict{{}}, Cells: []*result.Cell{{Rounds: []*result.Run{{}}}}}
	for i, cell := range slices.Concat(verdicts(b).rows[0][3:], cells(b).rows[0][5:10]) {
		if cell != "-" {
			t.Errorf("figure %d is %v", i, cell)
		}
	}
}
