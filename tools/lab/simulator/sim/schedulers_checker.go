package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// These checks hold in runs with schedulers, whichever scheduler has caused a step: none lowers the number of a shard's
// voters or intact copies below the configured one (docs/internals/placement.md).

// checkVoters runs for each new configuration that a replica applies.
func (b *membership) checkVoters(id ident.ShardID, former, conf confOf) {
	w := b.world
	if !w.shape.schedulers {
		return
	}
	if len(conf.Voters) < w.shape.replicas {
		w.fail("shard %v goes from %d voters to %d, and should have %d", id, len(former.Voters), len(conf.Voters), w.shape.replicas)
	}
	for _, voter := range conf.Voters {
		name := ident.PeerID(voter)
		rejoins := slices.ContainsFunc(former.Voters, func(v uint64) bool { return ident.PeerID(v).Store() == name.Store() })
		if former.generation == conf.generation && !rejoins && !b.caughtUp[name] {
			w.fail("%v becomes a voter of shard %v before it has caught up", name, id)
		}
	}
}

// checkPlannedChange checks that a change leaves as many intact voters as there were, or only intact ones. It judges by
// what the driver knows, because a fault may always come between an instruction and its effect.
func (w *World) checkPlannedChange(sh *cluster.ShardInfo, change *pdpb.Change) {
	does := func(kind pdpb.PeerChangeKind, p cluster.PeerInfo) bool {
		return slices.ContainsFunc(change.Changes, func(c *pdpb.PeerChange) bool { return c.Kind == kind && c.Peer == uint64(p.ID) })
	}
	var voters, intactBefore, intactAfter int
	for _, p := range sh.Peers {
		intact := p.Live && !p.Suspended
		votes := does(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER, p) || (p.Votes() && !does(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, p))
		if intact && p.Votes() {
			intactBefore++
		}
		if votes {
			voters++
		}
		if intact && votes {
			intactAfter++
		}
	}
	if intactAfter < min(intactBefore, voters) {
		w.fail("the change %v leaves shard %v only %d of %d intact voters: %+v", change, sh.ID, intactAfter, intactBefore, sh.Peers)
	}
}

// checkCopies runs when a store discards its copy of a shard. Enough voters of that shard, or of each of its
// descendants, must have copies of their own.
func (b *membership) checkCopies(n *node, id ident.ShardID) {
	w, record := b.world, b.world.pd.records[id-1]
	switch {
	// After a recovery, a voter may still wait for its data, through no fault of the discarding store.
	case !w.shape.schedulers || w.recovered > 0:
	case !record.Serves():
		for _, child := range w.checker.splitLineage.children[id] {
			b.checkCopies(n, child)
		}
	default:
		copies := 0
		for _, voter := range b.newest[id].Voters {
			if w.nodes[ident.PeerID(voter).Store()-1].reached(id).index > 0 {
				copies++
			}
		}
		if copies < w.shape.replicas {
			w.fail("store %v discards a copy, and only %d voters of shard %v have one", n.id, copies, id)
		}
	}
}
