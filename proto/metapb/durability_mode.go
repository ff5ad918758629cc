package metapb

import "errors"

// DurabilityMode names a combination of the settings raft.log and wal.sync. It is derived from them, and never stored.
type DurabilityMode string

const (
	// DurabilityDefault keeps the Raft logs in memory, and syncs each write before it is acknowledged.
	DurabilityDefault DurabilityMode = "default"
	// DurabilityFast keeps the Raft logs in memory, and acknowledges a write before it is synced.
	DurabilityFast DurabilityMode = "fast"
	// DurabilityDisk keeps the Raft logs on disk, with any wal.sync.
	DurabilityDisk DurabilityMode = "disk"
)

// Mode returns the mode that the settings amount to.
func (d *Durability) Mode() DurabilityMode {
	switch {
	case d.LogOnDisk():
		return DurabilityDisk
	case d.GetWalSync() == WalSync_WAL_SYNC_ALWAYS:
		return DurabilityDefault
	}
	return DurabilityFast
}

// Settings returns the settings that a new cluster has in this mode. Its error lists the valid modes.
func (m DurabilityMode) Settings() (*Durability, error) {
	switch m {
	case DurabilityDefault:
		return (&Durability{WalSync: WalSync_WAL_SYNC_ALWAYS}).Settled(), nil
	case DurabilityFast:
		return (&Durability{WalSync: WalSync_WAL_SYNC_INTERVAL}).Settled(), nil
	case DurabilityDisk:
		// The Raft log already protects each write, so wal.sync=always would only add a second sync.
		return (&Durability{RaftLog: RaftLog_RAFT_LOG_DISK, WalSync: WalSync_WAL_SYNC_INTERVAL}).Settled(), nil
	}
	return nil, errors.New("choose default, fast or disk")
}
