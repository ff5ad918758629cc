package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SafeToStop returns an error if a shard could be left without a majority when the store stops now (R8).
func (v *View) SafeToStop(id ident.StoreID, now time.Time) error {
	stops := v.stores[id]
	if stops == nil {
		return fmt.Errorf("there is no store %v", id)
	}
	ready := v.readinessAt(now)
	for _, sh := range v.shardsOf(stops) {
		reports := make(map[ident.StoreID]*pdpb.ReplicaReport)
		for _, s := range v.stores {
			if r := s.replicas[sh.id()]; r != nil && s.hasFullReport && v.connected(s, now) && (s == stops || !s.absent) {
				reports[s.id()] = r
			}
		}
		if !sh.mayHost(id) && reports[id] == nil {
			continue
		}
		if err := ready.checkStop(sh, stops, reports); err != nil {
			return err
		}
	}
	return nil
}

// checkStop returns an error if stopping the store could leave this shard without a majority. It checks every Raft
// configuration of the shard that a connected store reports. If the configuration is about to change, the stop must
// wait.
func (c readiness) checkStop(sh *shard, stops *store, reports map[ident.StoreID]*pdpb.ReplicaReport) error {
	led := false
	for id, r := range reports {
		led = led || (id != stops.id() && knowsLeader(r))
		switch {
		case r.ConfPending || joint(r.Peers):
			return fmt.Errorf("the members of shard %v are about to change", sh.id())
		case r.State == pdpb.ReplicaState_REPLICA_STATE_REMOVED:
			continue // the configuration of a removed replica no longer matters
		}
		if err := c.checkMajority(sh, stops, votersOf(r.Peers)); err != nil {
			return err
		}
	}
	if !led {
		return fmt.Errorf("shard %v has no leader that the other stores know of", sh.id())
	}
	return nil
}

// checkMajority checks that a majority of the given voters would still be ready after a store has stopped. One of the
// ready voters must also be able to reach a majority, so that it can lead. A voter does not count if its store now
// runs the replica under a different ID.
func (c readiness) checkMajority(sh *shard, stops *store, voters []*metapb.Peer) error {
	var sound []ident.StoreID
	var causes strings.Builder
	for _, p := range voters {
		id := ident.StoreID(p.Store)
		switch why := c.obstacleOf(sh, p, stops.id()); {
		case id == stops.id():
		// Count the voters that are ready. If the stopping store is low on disk space, also count voters that have
		// the same problem. Without this exception, no store of a full cluster could stop to get a larger disk.
		case why == noObstacle, why == fitness.DiskLow && stops.stats.GetDiskLow():
			sound = append(sound, id)
		case why == fitness.CutOff:
			link, _ := c.brokenLink(sh.leaderView.leader.Store(), id)
			fmt.Fprintf(&causes, "; %v", link)
		default:
			fmt.Fprintf(&causes, "; store %v %s", id, why)
		}
	}
	if len(voters) > 0 && 2*len(sound) <= len(voters) {
		return fmt.Errorf("only %d of the %d voters of shard %v would stay%s", len(sound), len(voters), sh.id(), &causes)
	}
	if link, split := splitBy(c.view.brokenLinksAmong(sound, c.now), sound, len(voters)); split {
		return fmt.Errorf("the voters of shard %v that would stay cannot form a majority: %v", sh.id(), link)
	}
	return nil
}

// splitBy reports whether the network is so broken that none of the given stores can reach a majority of the shard's
// voters. If so, it also returns one of the broken links.
func splitBy(links BrokenLinks, stores []ident.StoreID, voters int) (Link, bool) {
	mayLead := func(s ident.StoreID) bool { return 2*links.Reached(s, stores) > voters }
	if len(stores) == 0 || slices.ContainsFunc(stores, mayLead) {
		return Link{}, false
	}
	return links.Between(stores[0], stores...)
}

func knowsLeader(r *pdpb.ReplicaReport) bool {
	return r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && r.Leader != 0
}
