package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// StoreReadiness is the placement driver's part of a store's /readyz (R76).
//
// As soon as all stores are ready, an orchestrator stops the next store, and may destroy that store's disk. A stop
// hook can only delay that. So a store is ready only if its shards can count on it.
//
// A problem of another store does not make this store unready. Each store has its own probe, and a rolling update
// must be able to advance to a broken store.
func (v *View) StoreReadiness(of Session, now time.Time) *pdpb.StoreReadiness {
	s := v.stores[of.store]
	if s.session != of.number || !s.hasFullReport || v.silence(s, now) > unresponsiveAfter {
		return &pdpb.StoreReadiness{}
	}
	p := storeProbe{v.readinessAt(now), s}
	if why := p.whyFilling(); why != "" {
		return &pdpb.StoreReadiness{Known: true, Filling: true, Obstacle: why}
	}
	known := true
	for _, sh := range v.shardsOf(s) {
		why, sure := p.checkShard(sh)
		if why != "" {
			return &pdpb.StoreReadiness{Known: true, Obstacle: why}
		}
		known = known && sure
	}
	return &pdpb.StoreReadiness{Known: known}
}

// storeProbe decides whether one store is ready, for that store's /readyz.
type storeProbe struct {
	readiness
	store *store
}

// whyFilling says which earlier store at the same address still has replicas to rebuild, or returns "". Removed stores
// count too: an orchestrator knows only the address, and would not notice that their replicas are missing.
func (p storeProbe) whyFilling() string {
	for _, former := range p.view.sortedStores() {
		if former == p.store || former.record.Addr != p.store.record.Addr || former.lastReport.After(p.store.fullReportAt) {
			continue
		}
		if left := p.view.leftToRebuild(former); left > 0 {
			return fmt.Sprintf("it runs in place of store %v (replicas left to rebuild: %d)", former.id(), left)
		}
	}
	return ""
}

// checkShard says why a shard cannot count on the store. Only the shard's leader can tell how far behind a replica
// is. So the second result is false while a new placement driver may still be waiting for that leader's report.
func (p storeProbe) checkShard(sh *shard) (why string, sure bool) {
	switch {
	case sh.record.Generation == 0 || !involves(sh, p.store.id()):
		return "", true
	case !p.view.led(sh, p.now):
		return p.checkLeaderless(sh)
	}
	for _, voter := range votersOf(sh.leaderView.peers) {
		if ident.StoreID(voter.Store) != p.store.id() {
			continue
		}
		if cause := p.obstacleOf(sh, voter, 0); cause != noObstacle {
			return fmt.Sprintf("shard %v cannot count on it: it %s", sh.id(), cause), true
		}
	}
	return "", true
}

// checkLeaderless keeps a store unready during an election or a recovery, which may need every disk. That is not
// needed if another store of the shard is missing, because the missing store's own probe fails.
func (p storeProbe) checkLeaderless(sh *shard) (why string, sure bool) {
	if p.view.awaitsReports(sh, p.now) {
		return "", false
	}
	for _, id := range storeIDs(sh.record.Stores) {
		if other := p.view.stores[id]; other != nil && !isRemoved(other.record) && !p.view.present(other, p.now) {
			return "", true
		}
	}
	return fmt.Sprintf("shard %v has no leader", sh.id()), true
}
