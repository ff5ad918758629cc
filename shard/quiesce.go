package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// An idle group quiesces: its replicas get no ticks, so the leader sends no heartbeats and followers do not time out
// (R32). Their stores monitor each other instead, see kvnode/store.
//
// A replica that wakes does not make up for the missed ticks. Its election timer can therefore only fire late, never
// early, which keeps votes and leases safe. The price is that a failover by timeout takes up to one election timeout
// longer.

// QuiescedState is the state in which a group may quiesce: the logs of all live members end at the same index, and
// are fully applied.
type QuiescedState struct {
	Term, Index uint64
	// Dead lists the stores of the members that were unresponsive when the group quiesced.
	Dead []ident.StoreID
}

// Wake resets the idle timer, which delays quiescing.
func (r *Replica) Wake() { r.idle = 0 }

// IdleTicks counts the ticks since there was anything to do.
func (r *Replica) IdleTicks() int { return r.idle }

// wakeOn wakes the replica when a message of type t arrives, and restarts its idle timer. Responses to heartbeats and
// appends do not wake it, because an idle leader need not act on them.
func (r *Replica) wakeOn(t raftpb.MessageType) {
	if t != raftpb.MsgHeartbeatResp && t != raftpb.MsgAppResp {
		r.Wake()
	}
}

// TryQuiesce reports whether this leader's idle group may quiesce, and which peers to notify. The conditions are:
//   - No request is pending, and no timer is running.
//   - A majority of the voters is on live stores.
//   - Every member on a live store has the whole log.
func (r *Replica) TryQuiesce(afterTicks int, alive func(ident.StoreID) bool) (state QuiescedState, notify []ident.PeerID, ok bool) {
	if r.leaderTerm == 0 || r.idle < afterTicks || r.departure.transferring() || r.conf.Joint() || r.changeHold > 0 || r.fenceHold > 0 || r.leased() {
		return QuiescedState{}, nil, false
	}
	// Stay awake during the pause after a failed leadership transfer, and while writes wait for a lagging follower.
	// Both end only after further ticks, and a quiesced replica gets no ticks.
	if r.departure.pauseTicks > 0 || r.catchUps.WritesMustWait() {
		return QuiescedState{}, nil, false
	}
	basic := r.node.BasicStatus()
	if basic.LeadTransferee != raft.None || !r.isIdle(&basic) {
		return QuiescedState{}, nil, false
	}
	state = QuiescedState{Term: basic.Term, Index: basic.Commit}
	behind := false
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		switch peer := ident.PeerID(id); {
		case peer == r.id:
		case !alive(peer.Store()):
			state.Dead = append(state.Dead, peer.Store())
		case p.Match != state.Index || p.State != tracker.StateReplicate:
			behind = true
		default:
			notify = append(notify, peer)
		}
	})
	ok = !behind && 2*len(state.Dead) < len(r.conf.Voters)
	if ok {
		r.releaseBuffers()
	}
	return state, notify, ok
}

// MayQuiesce reports whether this follower is in the state that its quiescing leader expects.
func (r *Replica) MayQuiesce(generation uint32, from, to ident.PeerID, state *QuiescedState) bool {
	basic := r.node.BasicStatus()
	if generation != r.generation || to != r.id || !r.Joined() ||
		basic.Term != state.Term || basic.Lead != uint64(from) || basic.Commit != state.Index || !r.isIdle(&basic) {
		return false
	}
	r.releaseBuffers()
	return true
}

// LeaderWakeUp returns a message with which this follower can wake its quiesced leader. It reports false if there is
// no leader to wake.
//
// The message must have no effect besides waking the leader. A pre-vote rejection is used, because a leader ignores it.
func (r *Replica) LeaderWakeUp() (raftmsg.Message, bool) {
	basic := r.node.BasicStatus()
	m := raftmsg.Message{Type: raftpb.MsgPreVoteResp, From: uint64(r.id), To: basic.Lead, Term: basic.Term, Reject: true}
	return m, m.To != raft.None && m.To != m.From && !r.retired
}

// releaseBuffers frees the memory of an idle replica's empty queues. They are small, but a store may have ten
// thousand replicas.
func (r *Replica) releaseBuffers() {
	r.replies, r.commitUpdates.held = nil, nil
	r.writes.queued = nil
	r.writes.pending = nil
	r.reads.queued = nil
	r.reads.waiting = nil
}

// isIdle reports whether nothing is pending and the whole log is applied.
func (r *Replica) isIdle(basic *basicStatus) bool {
	last, err := r.log.LastIndex()
	return err == nil && last == basic.Commit && r.applied == last &&
		!r.HasWork() && len(r.commitUpdates.held) == 0 && !r.votes.waiting() && !r.writes.open() && !r.reads.open() &&
		len(r.sending) == 0 && r.receiving.staged == nil && !r.receiving.switching()
}

func (q *reads) open() bool {
	return len(q.queued) > 0 || len(q.waiting) > 0 || q.inFlight.number != 0
}

// leased reports whether this leader's read lease may still be valid.
func (r *Replica) leased() bool {
	return r.lease.current.InUse() && r.lease.current.Holds(r.lease.now())
}
