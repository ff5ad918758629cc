package cli

import (
	"fmt"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// settledView holds the durability and read settings that are fixed at bootstrap.
type settledView struct {
	RaftLog           string `json:"raft_log"`
	WALSync           string `json:"wal_sync"`
	WALSyncIntervalMS uint32 `json:"wal_sync_interval_ms,omitempty"` // with "interval" only
	ReadsLease        bool   `json:"reads_lease"`
}

func viewSettled(s *pdpb.ClusterSettings) settledView {
	d := s.GetDurability().Settled()
	v := settledView{
		RaftLog:    enumText(d.RaftLog.String(), "RAFT_LOG_"),
		WALSync:    enumText(d.WalSync.String(), "WAL_SYNC_"),
		ReadsLease: s.GetReads().GetLease(),
	}
	if d.WalSync == metapb.WalSync_WAL_SYNC_INTERVAL {
		v.WALSyncIntervalMS = d.WalSyncIntervalMs
	}
	return v
}

func (v settledView) settledRows() []table.Row {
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
