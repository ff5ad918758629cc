package kvnode

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// saveSettings gives a new store the cluster's settings from the placement driver's response. A store that has
// already joined keeps its own settings. In that case, saveSettings only checks that the store and the driver agree
// on the cluster's original value of reads.lease.
func (n *Node) saveSettings(r *pdpb.RegisterResponse) error {
	n.local.SetDurability(r.Settings.GetDurability(), r.Durability)
	return n.local.SetReads(r.Settings.GetReads())
}

// durabilityReport builds the report that tells the placement driver which durability settings the store uses. The
// report includes any problem with the directory of the Raft log.
func (n *Node) durabilityReport() *pdpb.DurabilityReport {
	report := n.store.Durability.Report()
	report.Obstacle, report.IgnoredLogDir = n.log.obstacle, n.log.ignoredDir
	return report
}

// quiesceAfter translates Config.NoQuiesce into a value for store.Config.QuiesceAfter. With -1, idle Raft groups
// never quiesce. With 0, they quiesce after the default time.
func (n *Node) quiesceAfter() int {
	if n.config.NoQuiesce {
		return -1
	}
	return 0
}

// stalled reports whether the engine is currently blocking writes. It returns false if the engine cannot tell.
func (n *Node) stalled() bool {
	e, ok := n.engine.(interface{ Stalled() (bool, uint64) })
	if !ok {
		return false
	}
	stopped, _ := e.Stalled()
	return stopped
}

// cacheFull reports whether too much of the engine's block cache is taken by blocks that cannot be evicted, such as
// those that open iterators use. It returns false for an engine without a cache.
func (n *Node) cacheFull() bool {
	e, ok := n.engine.(interface{ CacheFull() bool })
	return ok && e.CacheFull()
}

// checkDataLoss returns an error if the engine detected a loss of synced data.
func (n *Node) checkDataLoss() error {
	if e, ok := n.engine.(interface{ LogGap() string }); ok && e.LogGap() != "" {
		n.config.Log.Warn("the write-ahead logs of the database had a gap, as after a power cut; "+
			"the commits behind it were discarded, and the replicas catch up from there", "data", n.config.DataDir, "gap", e.LogGap())
	}
	e, ok := n.engine.(interface{ Regressed() error })
	if !ok {
		return nil
	}
	err := e.Regressed()
	if err != nil {
		n.config.Log.Error("THE DATA ON THIS DISK IS OLDER THAN WHAT WAS SYNCED TO IT: the disk loses writes, or files were replaced; "+
			"all replicas rejoin with new IDs and catch up from their peers", "data", n.config.DataDir, "cause", err)
	}
	return err
}

// transferLeaderships hands this store's leaderships to other stores. It is the first step of a graceful stop, and
// runs while all the node's goroutines are still working.
func (n *Node) transferLeaderships() {
	ctx, cancel := context.WithTimeout(context.Background(), n.config.StopTimeout/2)
	defer cancel()
	began := time.Now()
	n.store.Depart(ctx)
	n.config.Log.Info("transferred leaderships", "took", time.Since(began).Round(time.Millisecond), "all", ctx.Err() == nil)
}
