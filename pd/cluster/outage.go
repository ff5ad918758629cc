package cluster

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// If most replicas of a shard lose their Raft logs at once, the shard cannot elect a leader. The acknowledged writes
// still exist in the data that the replicas have applied. So a recovery starts a new generation from the most
// advanced replica's data (R18 to R22).
//
// The shard's record goes through these states. Each is written to etcd before the stores get instructions.
//
//  1. OPEN: no recovery is needed, or none is possible.
//  2. SEALING: every store must seal its replica and report its state. The replica stays stopped even across a
//     restart.
//  3. OPEN again: the next generation has begun, or the attempt was abandoned. In the second case, the sealed
//     replicas resume the old generation.
//
// A new leading driver resumes from the record. Two drivers that decide at once do no harm, because seals are durable
// and records are written by compare-and-swap.

// Timing holds the timeouts for detecting failures and recovering shards. Only Grace matters for correctness. The
// others affect how soon the driver reacts.
type Timing struct {
	// Unresponsive is how long a store may be silent before it counts as unresponsive. Zero means unresponsiveAfter.
	Unresponsive time.Duration
	// Disconnected is how long a store may be silent before it counts as disconnected.
	Disconnected time.Duration
	// Stalled is how long a voter may hold up the removal of a former member. Zero means stalledAfter.
	Stalled time.Duration
	// Leaderless is how long a shard must be without a leader before a recovery may begin. The default is five
	// election timeouts.
	Leaderless time.Duration
	// Gone is how long the driver expects a silent store to return. After that, it leaves out the store's vote when
	// it checks whether a shard can still elect a leader.
	Gone time.Duration
	// Grace is an extra wait before a shard is recovered without one of its stores. The wait starts when the last of
	// the other replicas is sealed. It exceeds two election timeouts, so that any leader lease of the missing store
	// expires first.
	Grace time.Duration
	// AbandonAfter is how long a recovery attempt waits for a majority of the stores to seal the shard. After that,
	// the attempt may be abandoned.
	AbandonAfter time.Duration
}

// DefaultTiming assumes that the stores' Raft elections take at most a second.
var DefaultTiming = Timing{
	Disconnected: DefaultDisconnectedAfter, Leaderless: 5 * time.Second, Gone: 30 * time.Second, Grace: 3 * time.Second, AbandonAfter: time.Minute,
}

// SetTiming sets the timeouts for detecting failures and recovering shards.
func (v *View) SetTiming(t Timing) { v.timing = t }

// Resolutions finds the shards whose recovery can take a step, and returns their updated records, to be written to
// etcd.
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
		next.EarlierLosses = v.carriedLosses(sh.record, now)
		return voidReady(next, now)
	}
	if v.shouldAbandon(sh, now) {
		return sh.retired()
	}
	return nil
}

// sealing reports whether a recovery of the shard is under way, for which the stores must seal their replicas.
func (sh *shard) sealing() bool {
	return sh.record.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING
}

// sealed returns a copy of the shard's record that begins a new recovery attempt. Once that record is stored, the
// stores are told to seal their replicas.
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

// reformed returns the shard's record for the generation that a recovery starts. The record lists the stores of the
// new members, and the store that supplies their initial data.
func (sh *shard) reformed(f *metapb.Formation) *metapb.Shard {
	next := sh.retired()
	next.Generation = f.Generation
	next.Formation = f
	next.Stores, next.LeftAt = nil, 0
	for _, m := range f.Members {
		next.Stores = append(next.Stores, m.Store)
	}
	if !slices.Contains(next.Stores, f.Source) {
		next.Stores = append(next.Stores, f.Source)
	}
	return next
}

// outage reports whether a recovery of the shard should begin (R18). That requires that the shard has no leader and
// cannot elect one, and that a majority of its stores is connected.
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

// leaderImpossible reports whether the shard is unable to elect a leader. The replicas may have applied different
// Raft configurations, so it checks each of them.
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
	return known || v.tailFailed(sh)
}

// mayCampaign reports whether some voter could start an election with the Raft configuration in report r. Two kinds
// of voter qualify:
//   - The sender of r.
//   - A live voter that has sent no report, because it may have the same configuration.
//
// The caller checks the other voters' reports separately.
func (v *View) mayCampaign(sh *shard, r *pdpb.ReplicaReport, now time.Time) bool {
	return slices.ContainsFunc(r.Peers, func(p *metapb.Peer) bool {
		votes := p.Role != metapb.PeerRole_PEER_ROLE_LEARNER
		return votes && (p.Id == r.Peer || (v.peerReport(sh, p, now) == nil && v.alive(sh, p, now)))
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

// mayElect reports whether a majority of the Raft configuration in report r can still vote.
//
// A joint configuration needs a majority of both the old and the new voters. The report marks only the voters that
// are leaving (OUTGOING), so the old set must be estimated. mayElect assumes that it consists of the leaving voters,
// plus the voters on all other stores.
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

// tally is used to check whether a set of Raft voters has a majority. "all" is the number of voters, and "alive" is
// how many can still vote.
type tally struct{ all, alive int }

func (t *tally) count(alive bool) {
	t.all++
	if alive {
		t.alive++
	}
}

func (t *tally) majority() bool { return 2*t.alive > t.all }

// ahead reports whether peer p has applied a later Raft configuration than the sender of report r.
//
// If so, the caller assumes that p will not vote for the sender. Raft really decides by comparing logs, which reports
// do not show. But the shard has had no leader for five election timeouts, so if p were willing to vote, it would
// have done so by now.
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
		return v.silence(s, now) < v.timing.Gone && v.successorOf(s, now) == nil
	case !s.hasFullReport:
		return true
	}
	r := s.replicas[sh.id()]
	return r.GetPeer() == p.Id && r.GetState() != pdpb.ReplicaState_REPLICA_STATE_JOINING && !r.Retired
}

// shouldAbandon reports whether to give up a recovery attempt. All of these must hold:
//   - No administrator has forced the recovery.
//   - Timing.AbandonAfter has passed, and no majority of the stores is sealed.
//   - One of the unsealed stores is disconnected.
//
// The unsealed stores may then have a leader that the driver cannot see. Giving up lets the sealed replicas follow
// that leader.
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
