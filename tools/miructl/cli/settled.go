package cli

import (
	"fmt"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/adminview"
)

// settledRows returns the table rows for the mode of durability and its settings in effect, and for whether leaders serve
// reads under a lease.
func settledRows(p adminview.Promise, v adminview.Settled) []table.Row {
	sync, lease := "wal.sync="+v.WALSync, "off"
	if v.WALSyncIntervalMS > 0 {
		sync += fmt.Sprintf(", every %d ms", v.WALSyncIntervalMS)
	}
	if v.ReadsLease {
		lease = "on"
	}
	return []table.Row{
		{"durability", p.Durability, p.Meaning},
		{"", "raft.log=" + v.RaftLog, sync},
		{"reads", "reads.lease=" + lease, ""},
	}
}
