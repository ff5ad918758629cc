package metapb

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
)

// Settled returns a copy of d with all unset fields filled in. They get the values that Miruvor's first release used.
// A new cluster has different defaults (see pdpb.DefaultDurability).
func (d *Durability) Settled() *Durability {
	s := &Durability{RaftLog: RaftLog_RAFT_LOG_MEMORY, WalSync: WalSync_WAL_SYNC_INTERVAL, WalSyncIntervalMs: 200}
	proto.Merge(s, d) // the fields that are set override these defaults
	return s
}

// LogOnDisk reports whether the setting raft.log keeps the Raft log on disk, rather than in memory.
func (d *Durability) LogOnDisk() bool { return d.GetRaftLog() == RaftLog_RAFT_LOG_DISK }

// SurvivesPowerFailure reports whether all machines can lose power without losing an acknowledged write.
func (d *Durability) SurvivesPowerFailure() bool {
	return d.LogOnDisk() || d.GetWalSync() == WalSync_WAL_SYNC_ALWAYS
}

// WantsMajority reports whether these settings have a majority sync each write to its engine before it is acknowledged
// (R96). With the logs on disk, a majority has synced the write's entry instead.
func (d *Durability) WantsMajority() bool {
	return !d.LogOnDisk() && d.GetWalSync() == WalSync_WAL_SYNC_ALWAYS
}

// Weaker combines two sets of durability settings. For each setting, it takes the less durable of the two values.
func (d *Durability) Weaker(other *Durability) *Durability {
	weaker, other := d.Settled(), other.Settled()
	weaker.RaftLog = min(weaker.RaftLog, other.RaftLog)
	// Take the maximum here, because a higher WalSync value is less durable. The values run from "always" up to
	// "never".
	weaker.WalSync = max(weaker.WalSync, other.WalSync)
	weaker.WalSyncIntervalMs = max(weaker.WalSyncIntervalMs, other.WalSyncIntervalMs)
	return weaker
}

// Describe returns the settings as miructl config names them, such as "raft.log=memory, wal.sync=always".
func (d *Durability) Describe() string {
	d = d.Settled()
	text := fmt.Sprintf("raft.log=%s, wal.sync=%s", d.RaftLog.Word(), d.WalSync.Word())
	if d.WalSync == WalSync_WAL_SYNC_INTERVAL {
		text += fmt.Sprintf(" (%d ms)", d.WalSyncIntervalMs)
	}
	return text
}

// Word returns l as it is written in the setting raft.log, such as "disk".
func (l RaftLog) Word() string { return strings.ToLower(strings.TrimPrefix(l.String(), "RAFT_LOG_")) }

// Word returns s as it is written in the setting wal.sync, such as "always".
func (s WalSync) Word() string { return strings.ToLower(strings.TrimPrefix(s.String(), "WAL_SYNC_")) }

// FirstPlan returns the initial DurabilityPlan of a cluster that was created with the given settings. In that plan,
// no change of the settings is under way.
func FirstPlan(created *Durability) *DurabilityPlan {
	d := created.Settled()
	return &DurabilityPlan{Target: d, Assigned: d, Certain: d}
}

// IsChanging reports whether the durability settings are being changed. If so, some stores may still use the old
// settings.
func (p *DurabilityPlan) IsChanging() bool {
	return p.GetChange() != DurabilityChange_DURABILITY_CHANGE_UNSPECIFIED
}
