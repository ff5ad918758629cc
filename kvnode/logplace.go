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
	// mayHaveMoved is true if the Raft log may have moved between memory and disk since the cluster was created. A
	// change of the setting raft.log causes such a move. But a change of wal.sync or reads.lease sets this field too,
	// because the store cannot tell which setting has changed.
	//
	// A false alarm has only minor effects:
	//   - The store searches in vain for leftover log files.
	//   - If --raft-log-dir wrongly names a tmpfs, the store reports a problem instead of refusing to start.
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

// check returns an error if a log directory is unsuitable for a new Raft log. The argument selects the directory on
// disk or the one in memory.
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
	// A store has two possible log directories, one in memory and one on disk. unusedDir is the one that this boot
	// does not use. The store removes leftover files from it after loading the Raft logs.
	unusedDir string
	// obstacle and ignoredDir hold problems to report to the placement driver:
	//   - obstacle says why the log could not move between memory and disk after the setting raft.log changed.
	//   - ignoredDir is the value of --raft-log-dir if that flag is ignored. This happens if the flag still names a
	//     tmpfs after a change to raft.log=disk.
	obstacle, ignoredDir string
}

// choose decides whether this boot keeps the Raft log in memory or on disk. It follows the cluster's setting raft.log
// (R53). If that would move the log to an unusable directory, the log stays where it was, so that the store can still
// start.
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

// removeUnusedLog deletes the files that were left behind when the Raft log moved between memory and disk.
func (n *Node) removeUnusedLog() {
	if n.log.unusedDir == "" {
		return
	}
	if err := ignoreMissing(segment.RemoveFiles(n.log.unusedDir)); err != nil {
		n.config.Log.Warn("cannot remove the former Raft log", "dir", n.log.unusedDir, "cause", err)
	}
}
