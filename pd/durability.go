package pd

import (
	"fmt"

	"github.com/miruvor/miruvor/proto/metapb"
)

// Durability is fixed at cluster creation. Stores persist the settings, so they can honour
// them without a placement driver.

// raftLog returns the setting of a name, unspecified if there is no such name.
func raftLog(name string) metapb.RaftLog {
	switch name {
	case "memory":
		return metapb.RaftLog_RAFT_LOG_MEMORY
	case "disk":
		return metapb.RaftLog_RAFT_LOG_DISK
	}
	return metapb.RaftLog_RAFT_LOG_UNSPECIFIED
}

func walSync(name string) metapb.WalSync {
	switch name {
	case "always":
		return metapb.WalSync_WAL_SYNC_ALWAYS
	case "interval":
		return metapb.WalSync_WAL_SYNC_INTERVAL
	case "never":
		return metapb.WalSync_WAL_SYNC_NEVER
	}
	return metapb.WalSync_WAL_SYNC_UNSPECIFIED
}

func (c Config) durability() *metapb.Durability {
	return &metapb.Durability{
		RaftLog:           raftLog(c.RaftLog),
		WalSync:           walSync(c.WALSync),
		WalSyncIntervalMs: uint32(c.WALSyncInterval.Milliseconds()),
	}
}

func (c Config) checkDurability() (errs []error) {
	if raftLog(c.RaftLog) == metapb.RaftLog_RAFT_LOG_UNSPECIFIED {
		errs = append(errs, fmt.Errorf("--raft-log %q: choose memory or disk", c.RaftLog))
	}
	if walSync(c.WALSync) == metapb.WalSync_WAL_SYNC_UNSPECIFIED {
		errs = append(errs, fmt.Errorf("--wal-sync %q: choose always, interval or never", c.WALSync))
	}
	if c.WALSyncInterval < minSyncInterval || c.WALSyncInterval > maxSyncInterval {
		errs = append(errs, fmt.Errorf("--wal-sync-interval %v: choose %v to %v", c.WALSyncInterval, minSyncInterval, maxSyncInterval))
	}
	return errs
}
