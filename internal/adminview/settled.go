package adminview

import (
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Settled holds the durability settings that are known to be in effect on every store. It also says whether leaders
// serve reads under a lease.
type Settled struct {
	RaftLog           string `json:"raft_log"`
	WALSync           string `json:"wal_sync"`
	WALSyncIntervalMS uint32 `json:"wal_sync_interval_ms,omitempty"` // set only if WALSync is "interval"
	ReadsLease        bool   `json:"reads_lease"`
}

func settledOf(s *pdpb.ClusterSettings) Settled {
	d := s.GetDurability().Settled()
	v := Settled{
		RaftLog:    d.RaftLog.Word(),
		WALSync:    d.WalSync.Word(),
		ReadsLease: s.GetReads().GetLease(),
	}
	if d.WalSync == metapb.WalSync_WAL_SYNC_INTERVAL {
		v.WALSyncIntervalMS = d.WalSyncIntervalMs
	}
	return v
}
