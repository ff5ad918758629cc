package recording

import (
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// parts are the servers whose cost is shown.
var parts = []struct{ title, kind string }{{"All servers", result.Total}, {"Stores", "kvnode"}, {"Router", "router"}}

func study(c Config, cells []cell) *result.Study {
	s := &result.Study{Title: "CPU per put while shards record their changes", Intro: []string{
		fmt.Sprintf("Four equal clusters take turns of %v under puts of %s random keys, for %s in each row. The shards of two record every change. "+
			"One of these has a watch on other keys, so its router also fetches the changes. The control does not record, so its ratio shows the noise.",
			c.Turn, report.Count(float64(c.Keys)), plural.Of(c.Rounds, "round")),
		"Ratios are to the first cluster, which does not record: the median of the rounds, with the lowest and the highest. " +
			"The stores keep changes for " + feedRetain + ", so rows that are measured before that time has passed include no trimming.",
	}}
	for _, part := range parts {
		table := result.Table{Title: part.title, Header: []string{"value", "callers", "not recording", "recording", "ratio", "ratio with a watch", "ratio of the control"}}
		for _, one := range cells {
			table.Rows = append(table.Rows, []string{
				report.Bytes(int64(one.valueBytes)), strconv.Itoa(one.callers),
				one.mean(plain, part.kind), one.mean(recording, part.kind), one.ratio(recording, part.kind), one.ratio(watched, part.kind), one.ratio(control, part.kind),
			})
		}
		s.Tables = append(s.Tables, table)
	}
	return s
}

// mean includes the rare rounds with a compaction, which a median leaves out.
func (c cell) mean(role int, kind string) string {
	sum := 0.0
	for _, round := range c.rounds {
		sum += round[role][kind]
	}
	return report.Figure(sum/float64(len(c.rounds))) + " us"
}

func (c cell) ratio(role int, kind string) string {
	var ratios []float64
	for _, round := range c.rounds {
		if base := round[plain][kind]; base > 0 {
			ratios = append(ratios, round[role][kind]/base)
		}
	}
	s := result.SpreadOf(ratios)
	return fmt.Sprintf("%.3f (%.2f to %.2f)", s.Median, s.Min, s.Max)
}
