package cluster

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A shard that lost most of its logs at once cannot elect a leader. Its acknowledged writes are in the applied states
// of its stores. So a recovery ends the generation, and starts a new generation from the most advanced state (R18 to
// R22). The shard's record goes through these states, and each is written to etcd before stores are instructed:
//
//	open     nothing is wrong, or nothing can be done
//	sealing  every store of the shard is told to stop permanently and report
//	open     either the next generation has begun, or the attempt was abandoned
//	         and the sealed replicas may run again in the same generation
//
// A new leader resumes from the record. Decisions rest on durable seals, and are written by compare-and-swap, so two
// drivers that decide at once do no harm.

// Timing holds the view's timeouts. Only Grace matters for safety.
type Timing struct {
	// Disconnected is how long a store may be silent before it counts as disconnected.
	Disconnected time.Duration
	// Leaderless is how long a shard must be without a leader before a recovery may begin. The default is five
	// election timeouts.
	Leaderless time.Duration
	// Gone is how long a store may be silent before a recovery stops expecting it back soon.
	Gone time.Duration
	// Grace is how long a recovery waits after the last seal before it goes on without one of the shard's stores. It
	// exceeds two election timeouts, so that any lease of the missing store has expired.
	Grace time.Duration
	// AbandonAfter is how long a recovery attempt may have sealed only a minority before it is abandoned.
	AbandonAfter time.Duration
}

// DefaultTiming fits stores that elect within a second.
var DefaultTiming = Timing{
	Disconnected: DefaultDisconnectedAfter, Leaderless: 5 * time.Second, Gone: 30 * time.Second, Grace: 3 * time.Second, AbandonAfter: time.Minute,
}

// SetTiming replaces the timing.
func (v *View) SetTiming(t Timing) { v.timing = t }

// Resolutions returns the next record of each shard whose recovery can advance.
func (v *View) Resolutions(now time.Time) []*metapb.Shard {
	var next []*metapb.Shard
	for _, sh := range v.sortedShards() {
		if record := v.resolve(sh, now); record != nil {
			next = append(next, record)
		}
	}
	return next
}

func (v *View) resolve(sh *shard, now time.Time) *metapb.Shard {
	switch {
	case sh.record.Generation == 0 || sh.ahead() || sh.endProven():
		return nil
	case !sh.sealing():
		if !v.outage(sh, now) {
			return nil
		}
		return voidBuilding(sh.sealed(nil), now)
	}
	if c := v.choose(sh, now); c.formation != nil {
		next := sh.reformed(c.formation)
		next.EarlierLosses = carriedLosses(sh.record, v.Level(), now)
		return voidReady(next, now)
	}
	if v.shouldAbandon(sh, now) {
		return sh.retired()
	}
	return nil
}

// sealing reports whether the shard's generation is about to end.
func (sh *shard) sealing() bool {
	return sh.record.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING
}

// sealed returns the shard's record with a new attempt at a recovery, which makes the stores seal their replicas.
func (sh *shard) sealed(accepted *metapb.Recovery) *metapb.Shard {
	next := proto.CloneOf(sh.record)
	next.Seal = &metapb.Seal{
		State: metapb.SealState_SEAL_STATE_SEALING, Attempt: sh.record.GetSeal().GetAttempt() + 1, Recovery: accepted,
	}
	return next
}

// retired returns the shard's record with the recovery attempt ended, and the generation unchanged.
func (sh *shard) retired() *metapb.Shard {
	next := proto.CloneOf(sh.record)
	next.Seal = &metapb.Seal{State: metapb.SealState_SEAL_STATE_OPEN, Attempt: sh.record.Seal.Attempt}
	return next
}

// reformed returns the record of the next generation. Its allowed stores are those of the new members, and the
// store that has the state from which they start.
func (sh *shard) reformed(f *metapb.Formation) *metapb.Shard {
	next := sh.retired()
	next.Generation = f.Generation
	next.Formation = f
	next.Stores = nil
	for _, m := range f.Members {
		next.Stores = append(next.Stores, m.Store)
	}
	if !slices.Contains(next.Stores, f.Source) {
		next.Stores = append(next.Stores, f.Source)
	}
	return next
}

// outage reports whether the shard has no leader, will not have one, and enough
// of its stores answer to do something about it (R18).
func (v *View) outage(sh *shard, now time.Time) bool {
	if v.led(sh, now) || now.Sub(sh.lastLed) < v.timing.Leaderless {
		return false
	}
	needed := v.neededStores(sh)
	responding := 0
	for _, id := range needed {
		if s := v.stores[id]; v.connected(s, now) && s.hasFullReport {
			responding++
		}
	}
	return 2*responding > len(needed) && v.leaderImpossible(sh, now)
}

// leaderImpossible reports whether no leader can be elected in any of the Raft configurations that the shard's
// replicas have applied.
func (v *View) leaderImpossible(sh *shard, now time.Time) bool {
	known := false
	for _, id := range sh.record.Stores {
		s := v.stores[ident.StoreID(id)]
		if s == nil || !s.hasFullReport {
			continue
		}
		r := s.replicas[sh.id()]
		if !acts(r) || r.GetEpoch().GetGeneration() != sh.record.Generation {
			continue
		}
		known = true
		if v.mayCampaign(sh, r, now) && v.mayElect(sh, r, now) {
			return false
		}
	}
	return known
}

// mayCampaign reports whether any replica could campaign in the Raft configuration of the given report. The reporting
// replica could, if it is a voter. So could a silent voter, which may have applied the same configuration. The caller
// judges the other reporting replicas by their own configurations.
func (v *View) mayCampaign(sh *shard, r *pdpb.ReplicaReport, now time.Time) bool {
	return slices.ContainsFunc(r.Peers, func(p *metapb.Peer) bool {
		votes := p.Role != metapb.PeerRole_PEER_ROLE_LEARNER
		return votes && (p.Id == r.Peer || v.peerReport(sh, p, now) == nil && v.alive(sh, p, now))
	})
}

func acts(r *pdpb.ReplicaReport) bool {
	switch r.GetState() {
	case pdpb.ReplicaState_REPLICA_STATE_RUNNING, pdpb.ReplicaState_REPLICA_STATE_JOINING, pdpb.ReplicaState_REPLICA_STATE_NEEDS_SNAPSHOT:
		return true
	default:
		return false
	}
}

// mayElect reports whether a majority of a replica's applied configuration may still vote. A joint configuration
// needs a majority in both halves, but reports do not list the outgoing half in full. So that half is taken to be the
// replicas with the role OUTGOING, plus the voters on the remaining stores.
func (v *View) mayElect(sh *shard, r *pdpb.ReplicaReport, now time.Time) bool {
	leaving := map[uint64]bool{}
	for _, p := range r.Peers {
		if p.Role == metapb.PeerRole_PEER_ROLE_OUTGOING {
			leaving[p.Store] = true
		}
	}
	var incoming, outgoing tally
	for _, p := range r.Peers {
		alive := v.alive(sh, p, now) && !v.ahead(sh, p, r, now)
		switch p.Role {
		case metapb.PeerRole_PEER_ROLE_VOTER:
			incoming.count(alive)
			if !leaving[p.Store] {
				outgoing.count(alive)
			}
		case metapb.PeerRole_PEER_ROLE_OUTGOING:
			outgoing.count(alive)
		case metapb.PeerRole_PEER_ROLE_LEARNER, metapb.PeerRole_PEER_ROLE_UNSPECIFIED: // no vote
		}
	}
	return incoming.majority() && outgoing.majority()
}

// tally counts all replicas of a set, and how many of them may still vote.
type tally struct{ all, alive int }

func (t *tally) count(alive bool) {
	t.all++
	if alive {
		t.alive++
	}
}

func (t *tally) majority() bool { return 2*t.alive > t.all }

// ahead reports whether the given peer has applied a later configuration than the reporting replica. If so, that
// replica cannot count on the peer's vote. Strictly, the peer refuses its vote only if it has the longer log, which
// reports do not show. But if the peer were willing to vote, the replica would have won during the five election
// timeouts that have passed.
func (v *View) ahead(sh *shard, p *metapb.Peer, r *pdpb.ReplicaReport, now time.Time) bool {
	return v.peerReport(sh, p, now).GetConfIndex() > r.ConfIndex
}

// peerReport returns a peer's own report, or nil.
func (v *View) peerReport(sh *shard, p *metapb.Peer, now time.Time) *pdpb.ReplicaReport {
	s := v.stores[ident.StoreID(p.Store)]
	if !v.connected(s, now) || !s.hasFullReport || s.replicas[sh.id()].GetPeer() != p.Id {
		return nil
	}
	return s.replicas[sh.id()]
}

// alive reports whether the replica with this ID can take part in Raft, now or once its store is back.
func (v *View) alive(sh *shard, p *metapb.Peer, now time.Time) bool {
	s := v.stores[ident.StoreID(p.Store)]
	switch {
	case s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED:
		return false
	case !v.connected(s, now):
		return v.silence(s, now) < v.timing.Gone
	case !s.hasFullReport:
		return true
	}
	r := s.replicas[sh.id()]
	return r.GetPeer() == p.Id && r.GetState() != pdpb.ReplicaState_REPLICA_STATE_JOINING && !r.Retired
}

// shouldAbandon reports whether a recovery has sealed only a minority after a long time, while the other stores are
// silent. The silent stores may have a leader, which the sealed replicas could follow if the recovery were abandoned.
func (v *View) shouldAbandon(sh *shard, now time.Time) bool {
	if sh.record.Seal.Recovery != nil || now.Sub(sh.sealingSince) < v.timing.AbandonAfter {
		return false
	}
	sealed, missing := v.collect(sh)
	if len(sealed) > len(missing) {
		return false
	}
	return slices.ContainsFunc(missing, func(id ident.StoreID) bool { return !v.connected(v.stores[id], now) })
}

// isSealed reports whether the current recovery attempt has sealed a replica. The seal of an earlier attempt
// does not count, because the replica may have resumed since.
func (sh *shard) isSealed(r *pdpb.ReplicaReport) bool {
	seal := r.GetSealed()
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_SEALED && sh.sealing() &&
		seal.GetGeneration() == sh.record.Generation && seal.GetAttempt() == sh.record.Seal.Attempt
}

// mayAct reports whether a sealed replica may resume: the recovery attempt that sealed it was abandoned, and no later
// generation was formed.
func (sh *shard) mayAct(r *pdpb.ReplicaReport) bool {
	seal := r.GetSealed()
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_SEALED && !sh.sealing() &&
		seal.GetGeneration() >= sh.record.Generation && seal.GetAttempt() <= sh.record.GetSeal().GetAttempt()
}
