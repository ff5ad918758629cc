package kvnode

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// settle takes in what was settled when the cluster was made.
func (n *Node) settle(s *pdpb.ClusterSettings) error {
	return errors.Join(n.local.SetDurability(s.GetDurability()), n.local.SetReads(s.GetReads()))
}

// syncPolicy is what the cluster settled on.
func (n *Node) syncPolicy() store.SyncPolicy {
	switch n.local.Durability().WalSync {
	case metapb.WalSync_WAL_SYNC_ALWAYS:
		return store.SyncAlways
	case metapb.WalSync_WAL_SYNC_NEVER:
		return store.SyncNever
	}
	return store.SyncInterval
}

func (n *Node) syncEvery() time.Duration {
	return time.Duration(n.local.Durability().WalSyncIntervalMs) * time.Millisecond
}

// sleepAfter is the store's default, or never.
func (n *Node) sleepAfter() int {
	if n.config.NoSleep {
		return -1
	}
	return 0
}

// stalled asks the engine whether it holds writes back, if it can tell.
func (n *Node) stalled() bool {
	e, ok := n.engine.(interface{ Stalled() (bool, uint64) })
	if !ok {
		return false
	}
	stopped, _ := e.Stalled()
	return stopped
}

// suspect asks the engine whether it lost what it had synced, if it can tell.
func (n *Node) suspect() error {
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
			"all replicas give up their names and catch up from the others", "data", n.config.DataDir, "cause", err)
	}
	return err
}

// depart gives the leaderships away while everything still runs.
func (n *Node) depart() {
	ctx, cancel := context.WithTimeout(context.Background(), n.config.StopTimeout/2)
	defer cancel()
	began := time.Now()
	n.store.Depart(ctx)
	n.config.Log.Info("gave leaderships away", "took", time.Since(began).Round(time.Millisecond), "all", ctx.Err() == nil)
}
