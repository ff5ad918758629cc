package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// memoryByServer returns the table with the memory of each system's servers. Memory is sampled after every
// measurement, and the table shows each system's largest sample.
func memoryByServer(b *result.Bench) section {
	s := section{
		title:  "Memory per server",
		intro:  "Resident memory after the load that left a system largest. Files are not counted: neither the page cache nor Miruvor's Raft logs on tmpfs.",
		header: table.Row{"system", "each server", "all servers"}, firstNumber: 3,
	}
	var systems []string
	largest := map[string]*result.Run{}
	for _, c := range b.Cells {
		for _, r := range c.Rounds {
			if !slices.Contains(systems, c.System) {
				systems = append(systems, c.System)
			}
			if known := largest[c.System]; known == nil || r.RSSBytes() > known.RSSBytes() {
				largest[c.System] = r
			}
		}
	}
	for _, system := range systems {
		var each []string
		for _, server := range largest[system].Servers {
			each = append(each, fmt.Sprintf("%s %d MiB", server.Kind, server.RSSBytes>>20))
		}
		if len(each) > 0 {
			s.rows = append(s.rows, table.Row{system, strings.Join(each, ", "), fmt.Sprintf("%d MiB", largest[system].RSSBytes()>>20)})
		}
	}
	return s
}
