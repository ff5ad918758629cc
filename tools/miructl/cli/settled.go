package cli

import (
	"fmt"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/adminview"
)

// settledRows returns two table rows: the durability settings that are currently in effect, and whether leaders serve
// reads under a lease.
func settledRows(v adminview.Settled) []table.Row {
	sync, lease := "wal.sync="+v.WALSync, "off"
	if v.WALSyncIntervalMS > 0 {
		sync += fmt.Sprintf(", every %d ms", v.WALSyncIntervalMS)
	}
	if v.ReadsLease {
		lease = "on"
	}
	return []table.Row{
		{"durability", "raft.log=" + v.RaftLog, sync},
		{"reads", "reads.lease=" + lease, ""},
	}
}
