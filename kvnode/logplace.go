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
	// mayHaveMoved says that the setting raft.log may have changed since the cluster was created. Any revision of the
	// durability plan counts, even a revision of wal.sync or reads.lease. The plan keeps no history, so a store
	// cannot rule out that raft.log changed before the store joined, or changed and changed back.
	//
	// A false positive does little harm. The store looks for leftover files in vain, and reports a --raft-log-dir on
	// a tmpfs instead of refusing to start.
	mayHaveMoved bool
}

// dir returns the directory for a Raft log on disk if its argument is true, and otherwise for a log in memory.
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

// check returns an error if the directory for a Raft log on disk, or in memory, cannot take a new log.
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
	// formerDir is the previous boot's log directory, if the log is moving between memory and disk.
	formerDir string
	// unusedDir is the directory for the kind of log, memory or disk, that is not in use. This boot removes leftover
	// files there once it has resumed the logs.
	unusedDir string
	// obstacle says why the log could not move to its assigned place. The field ignoredDir is the value of
	// --raft-log-dir, if that flag is outdated and ignored.
	obstacle, ignoredDir string
}

// choose decides whether this boot keeps the Raft log in memory or on disk, following the plan (R53). If the assigned
// place is unusable, the log stays where it was, so that the store can still start.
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
