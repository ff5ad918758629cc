package shard

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// The method "follow" handles a change of leader. If this replica has lost the leadership, its pending requests end
// with an error. A write that is already in the log gets an unknown outcome, because it may still commit.
func (r *Replica) follow(leader ident.PeerID) {
	r.leader = leader
	if leader != 0 {
		r.departure.transferee = 0
		r.noteLiveLeader()
	}
	if leader != r.id {
		r.stepDown()
		return
	}
	r.lead(r.node.BasicStatus().Term)
}

// lead starts or continues leading in the given term.
func (r *Replica) lead(term uint64) {
	r.leaderTerm = term
	r.lease.begin()
	r.syncLag.begin()
}

// checkTerm makes a leader step down, and fail its pending requests, if Raft has moved to a new term.
//
// Even a leader that has won the new term steps down briefly. Its pending read rounds belong to the old term, and
// must be dropped.
func (r *Replica) checkTerm() {
	if r.leaderTerm == 0 || r.leaderTerm == r.node.BasicStatus().Term {
		return
	}
	r.stepDown()
	if r.leader == r.id {
		r.lead(r.node.BasicStatus().Term)
	}
}

func (r *Replica) stepDown() {
	r.leaderTerm = 0
	r.commitUpdates = commitUpdates{}
	r.heartbeats = heartbeats{}
	r.fitness.followers = nil
	r.receivers = roundReceivers{}
	r.splitting = splitting{}
	r.syncLag.requests, r.sparedAppend = syncRequests{}, sparedAppend{}
	r.lease.end()
	r.departure.ticks, r.departure.pauseTicks, r.departure.target = 0, 0, 0
	r.writes.abandon(r.lost(), r.notLeader())
	r.reads.abandon(r.notLeader())
}

// Close fails all pending requests.
func (r *Replica) Close(why *kvpb.ErrorDetail) {
	r.leaderTerm = 0
	r.syncLag.requests, r.sparedAppend = syncRequests{}, sparedAppend{}
	r.lease.end()
	r.writes.abandon(r.lost(), why)
	r.reads.abandon(why)
}

func (r *Replica) notLeader() *kvpb.ErrorDetail {
	now := r.node.BasicStatus()
	return &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_NOT_LEADER,
		Shard: uint64(r.shard), Store: uint64(r.id.Store()), Term: now.Term, Leader: r.hint(&now),
		Message: fmt.Sprintf("replica %v does not lead shard %v in term %d", r.id, r.shard, now.Term),
	}
}

// hint tells a router which replica leads, and in which term. During a leadership transfer it names the transfer's
// target. The term is then 0, because the target may lose the election.
//
// hint does not use r.leader, which may be outdated. If a hint paired the old leader with the new term, routers would
// believe it until that term ends.
func (r *Replica) hint(now *basicStatus) *kvpb.LeaderHint {
	leader, term := ident.PeerID(now.Lead), now.Term
	if leader == 0 || leader == r.id {
		leader, term = r.transferee(), 0
	}
	if leader == 0 {
		return nil
	}
	return &kvpb.LeaderHint{Store: uint64(leader.Store()), Peer: uint64(leader), Generation: r.generation, Term: term}
}

func (r *Replica) tooLate() *kvpb.ErrorDetail {
	return &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_DEADLINE,
		Shard: uint64(r.shard), Store: uint64(r.id.Store()),
		Message: fmt.Sprintf("the deadline passed while the write waited for an entry of shard %v", r.shard),
	}
}

func (r *Replica) lost() *kvpb.ErrorDetail {
	return &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_LEADERSHIP_LOST,
		Shard: uint64(r.shard), Store: uint64(r.id.Store()), Term: r.node.BasicStatus().Term,
		Message: fmt.Sprintf("replica %v lost the leadership of shard %v while the write was in its log; it may yet take effect", r.id, r.shard),
	}
}
