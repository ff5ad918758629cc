package kvnode

import (
	"errors"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/metapb"
)

// logPlaces finds the directories of a store's Raft log, in memory and on disk.
type logPlaces struct {
	config  *Config
	cluster ident.ClusterID
	store   ident.StoreID
	// mayHaveMoved says that raft.log may have changed since the cluster was created. Any revision of the durability
	// plan counts, also one for wal.sync or reads.lease: the plan keeps no history, so a store cannot rule out that
	// raft.log changed before it joined, or changed and changed back. If the log has never moved, the store only
	// looks for leftover files in vain, and reports a --raft-log-dir on a tmpfs instead of refusing to start.
	mayHaveMoved bool
}

// dir returns the directory for one kind of log.
func (p logPlaces) dir(disk bool) string {
	switch {
	case p.config.RaftLogDir != "" && !p.ignoresFlag(disk):
		return p.config.RaftLogDir
	case disk:
		return filepath.Join(p.config.DataDir, "raft")
	}
	return segment.DefaultPath(p.cluster, p.store) + p.config.logSuffix
}

// ignoresFlag reports whether --raft-log-dir names a tmpfs although the cluster has changed to raft.log=disk.
// The flag is then ignored, so that the store still starts with its old command line.
func (p logPlaces) ignoresFlag(disk bool) bool {
	return disk && p.mayHaveMoved && p.config.RaftLogDir != "" && errors.Is(segment.CheckDisk(p.config.RaftLogDir), segment.ErrInMemory)
}

// check returns why a directory cannot take a new log.
func (p logPlaces) check(disk bool) error {
	if disk {
		if err := segment.CheckDisk(p.dir(disk)); err != nil {
			return err
		}
	}
	return segment.CheckSize(p.dir(disk), p.config.segmentBytes())
}

// logPlace is where this boot keeps its Raft log.
type logPlace struct {
	dir  string
	disk bool
	// formerDir is set if the previous boot had the other kind of log.
	formerDir string
	// unusedDir may hold files of the other kind, which this boot removes once it has resumed the logs.
	unusedDir string
	// obstacle is why the log could not move to its assigned place. ignoredDir is an outdated --raft-log-dir.
	obstacle, ignoredDir string
}

// choose moves the log to the place that the plan assigns (R53). If that place is unfit, the log stays
// where it was, because a store that does not start would help no client.
func (p logPlaces) choose(plan *metapb.DurabilityPlan, wasOnDisk bool) logPlace {
	place := logPlace{disk: plan.Assigned.LogOnDisk()}
	if place.disk != wasOnDisk {
		place.formerDir = p.dir(wasOnDisk)
		if err := p.check(place.disk); err != nil {
			place = logPlace{disk: wasOnDisk, obstacle: err.Error()}
		}
	}
	place.dir = p.dir(place.disk)
	if other := p.dir(!place.disk); p.mayHaveMoved && other != place.dir {
		place.unusedDir = other
	}
	if p.ignoresFlag(place.disk) {
		place.ignoredDir = p.config.RaftLogDir
	}
	return place
}

// removeUnusedLog frees the files that a move of the log has left behind.
func (n *Node) removeUnusedLog() {
	if n.log.unusedDir == "" {
		return
	}
	if err := ignoreMissing(segment.RemoveFiles(n.log.unusedDir)); err != nil {
		n.config.Log.Warn("cannot remove the former Raft log", "dir", n.log.unusedDir, "cause", err)
	}
}
