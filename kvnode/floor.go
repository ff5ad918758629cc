package kvnode

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A store that meets a running cluster below the floor exits with [level.ErrBelowFloor] (L20). A placement driver of this
// release raises the cluster before it tells a level (L21), so a lower level comes from an older one. This file checks
// what drivers say, and package transport checks the other stores.

// checkStatusLevel fails if a new store must not join the cluster. One without shards has not chosen its level yet (L14).
func checkStatusLevel(status *pdpb.ClusterStatusResponse) error {
	if err := level.CheckPeer("the placement driver", level.Of(status.Level.GetNewestLevel())); err != nil || status.ShardsTotal == 0 {
		return err
	}
	return level.CheckCluster(level.Of(status.Level.GetLevel()))
}

// checkResponseLevel fails if the response to a heartbeat shows a cluster below the floor.
func checkResponseLevel(o *pdpb.Orders, hasReplicas func() bool) error {
	switch {
	case o.Level == 0 && o.Readiness != nil:
		// The driver tells no level, as in the first response of a stream. One that predates levels sends neither field.
		return nil
	case o.Level == uint32(level.First) && len(o.Orders) == 0 && !hasReplicas():
		// A driver of 1.0.0-rc.4 tells the first level until it creates the cluster.
		return nil
	}
	return level.CheckCluster(level.Of(o.Level))
}

func (n *Node) hasReplicas() bool { return len(n.store.Generations()) > 0 }
