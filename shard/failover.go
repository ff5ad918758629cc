package shard

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// A follower suspects its leader when the leader's store refuses connections, and then
// campaigns without waiting for raft's randomized timeout (R41).
//
// A refusal proves nothing: a firewall sends the same. So a suspicion leads only to pre-votes,
// which followers that still hear the leader ignore, and with leases it has no effect until
// the promise not to vote has expired (R17).
//
// All followers see a crash at the same moment. To avoid a split vote they agree on an order:
// the longest log first, then by rank.

// suspicion records that the replica suspects its leader of having crashed. The zero value means no suspicion. The
// suspicion ends with a message from the leader, with a new term, or after an election timeout without a result.
// Raft's own election timer keeps running meanwhile.
type suspicion struct {
	leader ident.PeerID
	term   uint64
	// waitTicks is the time until the replica campaigns, and leftTicks is the time until the suspicion ends. Both
	// count down only while the replica is allowed to vote.
	waitTicks, leftTicks int
}

// Suspect tells the replica that a store refuses connections. It returns true if the replica must act now, even if it
// is quiesced.
func (r *Replica) Suspect(store ident.StoreID) bool {
	basic := r.node.BasicStatus()
	leader := ident.PeerID(basic.Lead)
	if r.retired || leader.Store() != store || leader == r.id || r.suspects() {
		return false
	}
	r.suspicion = suspicion{leader: leader, term: basic.Term, leftTicks: r.config.ElectionTicks}
	r.suspicion.waitTicks = staggerTicks * r.rank(r.id)
	if r.lease.honoured() {
		return false
	}
	r.votes.promised = r.votes.leased
	_ = r.node.ForgetLeader() // this cannot fail on a follower
	r.advanceSuspicion()
	return true
}

func (r *Replica) suspects() bool {
	return r.suspicion.leftTicks > 0 && r.suspicion.term == r.Term()
}

// advanceSuspicion campaigns once the replica's waiting time is over. It then campaigns again on every tick, because
// the other followers ignore pre-votes until they suspect the leader too.
func (r *Replica) advanceSuspicion() {
	if !r.suspects() || r.votes.withheld() {
		return
	}
	s := &r.suspicion
	s.leftTicks--
	if s.waitTicks > 0 {
		s.waitTicks--
	} else if r.maySucceed() {
		r.Campaign()
	}
}

// maySucceed reports whether the replica should compete for the leadership.
func (r *Replica) maySucceed() bool {
	return r.conf.Votes(r.id) && !r.fitness.declines() && !r.departure.begun
}

// preempts reports whether the replica ignores a pre-vote request. It does so if it is a better candidate than the
// sender, and campaigns itself. Without this rule, two simultaneous candidates would grant each other's pre-votes,
// and could split the vote.
func (r *Replica) preempts(m *raftpb.Message) bool {
	if m.Type != raftpb.MsgPreVote || !r.suspects() || m.Term != r.suspicion.term+1 || !r.maySucceed() {
		return false
	}
	if !r.precedes(m) {
		r.suspicion.waitTicks = max(r.suspicion.waitTicks, staggerTicks)
		return false
	}
	r.suspicion.waitTicks = 0
	if !r.preCandidate() {
		r.Campaign()
	}
	return r.preCandidate() // raft may have refused to campaign (P-14)
}

func (r *Replica) preCandidate() bool {
	return r.node.BasicStatus().RaftState == raft.StatePreCandidate
}

// precedes reports whether the replica is a better candidate than the sender of a pre-vote.
func (r *Replica) precedes(m *raftpb.Message) bool {
	index, _ := r.log.LastIndex() // LastIndex cannot fail
	term, _ := r.log.Term(index)
	return cmp.Or(
		cmp.Compare(term, m.LogTerm),
		cmp.Compare(index, m.Index),
		cmp.Compare(r.rank(ident.PeerID(m.From)), r.rank(r.id)),
	) > 0
}

// rank returns a voter's position, from 0, in the order in which voters try to replace the suspected leader. Other
// replicas come last. A hash of shard and term rotates the order, so that a failed store's leaderships spread over
// the other stores.
func (r *Replica) rank(id ident.PeerID) int {
	successors := slices.DeleteFunc(r.conf.Members(), func(p ident.PeerID) bool {
		return p == r.suspicion.leader || !r.conf.Votes(p)
	})
	place := slices.Index(successors, id)
	if place < 0 {
		return len(successors)
	}
	const goldenRatio = 0x9e3779b97f4a7c15 // Fibonacci hashing
	rotation := int((uint64(r.shard) + r.suspicion.term) * goldenRatio >> 40)
	return (place + rotation) % len(successors)
}
