package shard

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// If the leader's store refuses connections, a follower suspects a crash. It then campaigns without waiting for
// Raft's randomized timeout (R41).
//
// The suspicion may be wrong, because a firewall can refuse connections too. That is harmless: the campaign begins
// with pre-votes, and followers that still hear the leader ignore them. If leases are enabled, a follower first waits
// for the leader's lease to run out (R17).
//
// All followers notice a crash at the same moment. To avoid a split vote, they prefer the candidate with the longest
// log. Replica.rank breaks ties.

// suspicion is the state of a follower that suspects its leader has crashed. The zero value means no suspicion. A
// message from the leader or a new term ends the suspicion. If neither comes, it ends after one election timeout.
// Raft's own election timer keeps running meanwhile.
type suspicion struct {
	leader ident.PeerID
	term   uint64
	// waitTicks is the time until the replica campaigns. leftTicks is the time until it stops suspecting its leader.
	// Both count down only while the replica is allowed to vote.
	waitTicks, leftTicks int
}

// Suspect tells the replica that a store refuses connections. If the leader is on that store, the replica prepares an
// early election. Suspect returns true if the worker must process the replica now, even if the replica is quiesced.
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

// advanceSuspicion counts one tick for a replica that suspects its leader. Once suspicion.waitTicks has run out, the
// replica campaigns on every tick. One try is not enough, because the other followers ignore pre-votes until they
// suspect the leader too.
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

// maySucceed reports whether the replica may campaign to become the next leader. It must be a voter, fit to lead, and
// not stopping.
func (r *Replica) maySucceed() bool {
	return r.conf.Votes(r.id) && !r.fitness.declines() && !r.departure.begun
}

// preempts decides whether to compete with the sender of a pre-vote request. The replica competes if it also suspects
// a leader crash, and is the better candidate. preempts then starts a campaign and returns true, and the caller must
// ignore the request.
//
// Without this rule, two candidates would grant each other's pre-votes, and could split the vote.
func (r *Replica) preempts(m *raftmsg.Message) bool {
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
	return r.preCandidate() // Return true only if the campaign has really begun, since Raft may refuse to start one (P-14).
}

func (r *Replica) preCandidate() bool {
	return r.node.BasicStatus().RaftState == raft.StatePreCandidate
}

// precedes reports whether the replica is a better candidate than the sender of a pre-vote.
func (r *Replica) precedes(m *raftmsg.Message) bool {
	index, _ := r.log.LastIndex() // LastIndex cannot fail
	term, _ := r.log.Term(index)
	return cmp.Or(
		cmp.Compare(term, m.LogTerm),
		cmp.Compare(index, m.Index),
		cmp.Compare(r.rank(ident.PeerID(m.From)), r.rank(r.id)),
	) > 0
}

// rank returns a replica's position, from 0, in the order in which voters campaign when they suspect that the leader
// has crashed. Non-voters and the suspected leader come last. The order varies with shard and term, so that the
// shards of a failed store do not all elect the same new store.
func (r *Replica) rank(id ident.PeerID) int {
	successors := slices.DeleteFunc(r.conf.Members(), func(p ident.PeerID) bool {
		return p == r.suspicion.leader || !r.conf.Votes(p)
	})
	place := slices.Index(successors, id)
	if place < 0 {
		return len(successors)
	}
	// Hash the shard and term to get a pseudo-random rotation of the order. This constant is the multiplier of
	// Fibonacci hashing.
	const goldenRatio = 0x9e3779b97f4a7c15
	rotation := int((uint64(r.shard) + r.suspicion.term) * goldenRatio >> 40)
	return (place + rotation) % len(successors)
}
