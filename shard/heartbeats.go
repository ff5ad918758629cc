package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// heartbeats decides which periodic heartbeats a leader can skip (R42). A follower needs none if it has acknowledged
// an entry that was appended since the last tick. That append has done the heartbeat's work: it reset the follower's
// election timer, and showed that no entry was lost. The follower hears from the leader at most one tick later than
// it otherwise would.
//
// The leader does not skip a heartbeat in these cases:
//   - A new append was sent, but not acknowledged. It may have been lost.
//   - Only an older append was acknowledged. A slow disk may have delayed that response, so the timer may have been
//     reset long ago.
//   - The heartbeat belongs to a read round.
type heartbeats struct {
	// The followers in "current" have just acknowledged a new entry, so they need no heartbeat at this tick.
	current []uint64
	ticks   int
}

func (h *heartbeats) omits(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgHeartbeat && len(m.Context) == 0 && slices.Contains(h.current, m.To)
}

// reviewFollowers decides which followers need a heartbeat at this tick. The order of calls matters:
//   - Call it before this tick is recorded in r.ends, which tracks the age of log entries. Otherwise the entries
//     appended since the last tick would no longer count as new.
//   - Call it after Raft's tick, which may mark all followers as inactive. An inactive follower cannot take over the
//     leadership, so it must get a heartbeat to become active again.
func (r *Replica) reviewFollowers() {
	h := &r.heartbeats
	h.current = h.current[:0]
	if !r.Leads() {
		// Send any commit index updates that were held back for the next heartbeat. This replica no longer leads, so
		// no heartbeat will follow.
		r.commitUpdates.due = len(r.commitUpdates.held) > 0
		return
	}
	h.ticks++
	mayOmit := h.ticks/r.config.HeartbeatTicks%keptHeartbeatEvery != 0
	lowest := uint64(math.MaxUint64)
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		lowest = min(lowest, p.Match)
		if id == uint64(r.id) || p.State != tracker.StateReplicate {
			return
		}
		if mayOmit && p.RecentActive && r.AgeTicks(p.Match) == 0 {
			h.current = append(h.current, id)
		}
	})
	r.replicated.index = lowest
	r.commitUpdates.tick(r.AgeTicks)
}
