package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// StoreReadiness tells a store whether the placement driver considers it ready. The store uses the answer for its
// /readyz (R76).
//
// In a rolling update, an orchestrator such as Kubernetes stops the next store as soon as all stores are ready. It
// may even destroy that store's disk, and a pre-stop hook can only delay this. So a store is ready only if each of
// its replicas can help to form a majority.
//
// A store does not become unready because another store is broken. If it did, a rolling update could stall before it
// reached the broken store. That store fails its own /readyz anyway.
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

// whyFilling keeps a replacement store unready until the old store's replicas have been rebuilt. It returns the
// reason to wait, or "".
//
// Both stores have the same address, so Kubernetes takes them for one. If the new store were ready at once,
// Kubernetes would stop the next store while replicas are still missing. The wait applies even if the old store was
// removed from the cluster.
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

// checkShard returns the reason why a shard cannot rely on this store's replica, or "". The second result is false if
// a newly elected placement driver cannot tell yet. The driver first needs a report from the shard's leader, which
// says how far behind the replica is.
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

// checkLeaderless decides whether a shard without a leader makes this store unready. It returns the reason, or "".
//
// The shard may need all its stores to elect a leader, so a rolling update must pause. One unready store is enough
// for that. If another store of the shard is missing, and thus unready, this store can stay ready.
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
