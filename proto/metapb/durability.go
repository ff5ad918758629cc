package metapb

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
)

// Settled returns a copy in which each unspecified field has the value that the first release used.
func (d *Durability) Settled() *Durability {
	s := &Durability{RaftLog: RaftLog_RAFT_LOG_MEMORY, WalSync: WalSync_WAL_SYNC_INTERVAL, WalSyncIntervalMs: 200}
	proto.Merge(s, d) // the fields that are set override these defaults
	return s
}

// LogOnDisk reports whether raft.log is disk.
func (d *Durability) LogOnDisk() bool { return d.GetRaftLog() == RaftLog_RAFT_LOG_DISK }

// SurvivesPowerFailure reports whether all machines can lose power without losing an acknowledged write.
func (d *Durability) SurvivesPowerFailure() bool {
	return d.LogOnDisk() || d.GetWalSync() == WalSync_WAL_SYNC_ALWAYS
}

// Weaker returns the durability that makes only the promises which both durabilities make.
func (d *Durability) Weaker(other *Durability) *Durability {
	weaker, other := d.Settled(), other.Settled()
	weaker.RaftLog = min(weaker.RaftLog, other.RaftLog)
	// The enum is numbered from "always" to "never", so the higher value is the weaker.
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

// Word returns the value of the setting raft.log.
func (l RaftLog) Word() string { return strings.ToLower(strings.TrimPrefix(l.String(), "RAFT_LOG_")) }

// Word returns the value of the setting wal.sync.
func (s WalSync) Word() string { return strings.ToLower(strings.TrimPrefix(s.String(), "WAL_SYNC_")) }

// FirstPlan returns the plan of a cluster that still has the durability that it was created with.
func FirstPlan(created *Durability) *DurabilityPlan {
	d := created.Settled()
	return &DurabilityPlan{Target: d, Assigned: d, Certain: d}
}

// IsChanging reports whether a change is under way, so that some stores may not use the target durability yet.
func (p *DurabilityPlan) IsChanging() bool {
	return p.GetChange() != DurabilityChange_DURABILITY_CHANGE_UNSPECIFIED
}
