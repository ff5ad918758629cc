package overview

import (
	"fmt"
	"io"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// SVG draws the CPU time of a put and of a get on each system, and names their throughput.
func SVG(out io.Writer, b *result.Bench) error {
	chart := report.Bars{Title: "CPU time of all servers per operation (less is better)"}
	for _, work := range works {
		group := report.BarGroup{Name: work}
		for _, s := range systems {
			c, ok := b.Cell(s.name, work, chartCallers)
			if !ok {
				continue
			}
			cpu := c.Of(result.CPUPerOp).Median
			group.Bars = append(group.Bars, report.Bar{
				Name: s.label, Length: cpu, Marked: s.ours,
				Figure: rounded(cpu) + " us", Remark: rounded(c.Of(result.OpsPerSecond).Median) + " per second",
			})
			chart.Subtitle = fmt.Sprintf("Three replicas, %d concurrent clients, values of %d B. Clients and servers share %s.",
				chartCallers, c.Rounds[0].Load.ValueBytes, plural.Of(b.Machine.Cores, "core"))
		}
		chart.Groups = append(chart.Groups, group)
	}
	chart.Footnote = "Miruvor and etcd sync each write. Redis does not: its failover can lose writes, and no quorum confirms its reads."
	return chart.SVG(out)
}
