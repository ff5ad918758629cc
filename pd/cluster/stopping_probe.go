package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// StoreReadiness returns the verdict that a store shows in its /readyz (R76).
//
// An orchestrator such as Kubernetes acts on the verdict in two ways, and a stop hook can only delay either:
//   - Once all stores are ready, it stops the next one, and may destroy its disk. So a store that its shards cannot
//     count on should be unready.
//   - While several stores are unready, it refuses every drain, and an update may stop all of them at once. So trouble
//     that stores share must leave them ready.
//
// A store is therefore unready only if it is worse off than all its neighbours, the stores with which it shares a
// shard. Two cases ignore the neighbours, because the next stop could destroy a shard's last copy: the store is a
// successor that is being filled, or it lacks the data of a shard that no majority holds.
func (v *View) StoreReadiness(of Session, now time.Time) *pdpb.StoreReadiness {
	s := v.stores[of.store]
	if s.session != of.number || !s.hasFullReport || v.unresponsive(s, now) {
		return &pdpb.StoreReadiness{}
	}
	p := storeProbe{v.readinessAt(now), s}
	if why := p.whyFilling(); why != "" {
		return &pdpb.StoreReadiness{Known: true, Filling: true, Obstacle: why}
	}
	shards := v.shardsOf(s)
	if own := p.worstTrouble(s); own.severity == endangered || (own.severity != untroubled && p.isWorstOff(own.severity, shards)) {
		return &pdpb.StoreReadiness{Known: true, Obstacle: p.explain(own)}
	}
	return &pdpb.StoreReadiness{Known: !slices.ContainsFunc(shards, p.isUndecided)}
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

// severity ranks the reasons why a shard cannot count on a voter.
type severity int

const (
	untroubled severity = iota
	// impaired covers all problems of disks and links. They have one rank, because one cause, such as slow shared
	// storage, shows as a different problem on each store.
	impaired
	lagging    // the voter lacks much of the log
	incomplete // the voter does not run, needs a snapshot, or may be damaged
	endangered // the voter is incomplete, and the complete voters are no majority
)

type trouble struct {
	severity severity
	shard    *shard
	voter    *metapb.Peer // nil if the store lacks the base
}

// worstTrouble ignores shards without a leader, which are trouble for all their stores alike. The exception is a store
// that still waits for the base of a recovery, of which there may be only one copy.
func (p storeProbe) worstTrouble(s *store) (worst trouble) {
	for _, sh := range p.view.shardsOf(s) {
		if worst.severity < incomplete && lacksBase(s, sh) {
			worst = trouble{severity: incomplete, shard: sh}
		}
		voter := peerOn(votersOf(sh.leaderView.peers), s.id())
		if voter == nil || !p.view.led(sh, p.now) {
			continue
		}
		if rank := p.severityOf(sh, voter); rank > worst.severity {
			worst = trouble{rank, sh, voter}
		}
	}
	return worst
}

func lacksBase(s *store, sh *shard) bool {
	own, f := s.replicas[sh.id()], sh.record.GetFormation()
	return own.GetSealed() != nil && own.Applied < f.GetBaseIndex() && peerOn(f.Members, s.id()) != nil
}

func (p storeProbe) explain(t trouble) string {
	if t.voter == nil {
		return fmt.Sprintf("shard %v cannot count on it: it has yet to receive the recovered data", t.shard.id())
	}
	return fmt.Sprintf("shard %v cannot count on it: it %s", t.shard.id(), p.obstacleOf(t.shard, t.voter, 0))
}

func (p storeProbe) severityOf(sh *shard, voter *metapb.Peer) severity {
	switch {
	case p.obstacleOf(sh, voter, 0) == noObstacle:
		return untroubled
	case p.isIncomplete(sh, voter) && !p.majorityIsComplete(sh):
		return endangered
	case p.isIncomplete(sh, voter):
		return incomplete
	case p.lacksEntries(sh, voter):
		return lagging
	}
	return impaired
}

func (p storeProbe) isIncomplete(sh *shard, voter *metapb.Peer) bool {
	if !p.view.runs(sh, voter, p.now) {
		return true
	}
	own := p.view.stores[ident.StoreID(voter.Store)].replicas[sh.id()]
	leader := p.view.stores[sh.leaderView.leader.Store()].replicas[sh.id()]
	return own.Suspended != "" || own.Receiving != nil || slices.Contains(leader.NeedsSnapshot, voter.Id)
}

func (p storeProbe) majorityIsComplete(sh *shard) bool {
	voters, complete := votersOf(sh.leaderView.peers), 0
	for _, voter := range voters {
		if !p.isIncomplete(sh, voter) {
			complete++
		}
	}
	return 2*complete > len(voters)
}

// isWorstOff compares the store with its neighbours. A store without any has the trouble of its whole cluster.
func (p storeProbe) isWorstOff(own severity, shards []*shard) bool {
	compared := map[*store]bool{}
	for _, sh := range shards {
		for _, id := range storeIDs(sh.record.Stores) {
			other := p.view.stores[id]
			if other == nil || other == p.store || isRemoved(other.record) || compared[other] {
				continue
			}
			if !p.isWorseOff(own, other) {
				return false
			}
			compared[other] = true
		}
	}
	return len(compared) > 0
}

func (p storeProbe) isWorseOff(own severity, other *store) bool {
	if !p.view.present(other, p.now) {
		return false
	}
	theirs := p.worstTrouble(other).severity
	// While copies are missing, one store must hold back the next stop.
	if own == incomplete && theirs == incomplete {
		return p.store.id() < other.id()
	}
	return own > theirs
}

// isUndecided reports whether news of the shard is due. The store then keeps its last verdict, so that an election
// of a leader or of a placement driver does not make it ready.
func (p storeProbe) isUndecided(sh *shard) bool {
	electing := !p.view.led(sh, p.now) && p.now.Sub(sh.lastLed) < p.view.timing.Leaderless
	return sh.record.Generation > 0 && (electing || p.view.awaitsReports(sh, p.now))
}
