package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The type "heartbeats" decides which periodic heartbeats a leader can skip (R42). A follower needs no heartbeat if
// it has acknowledged an entry that was appended since the last tick. That append has reset the follower's election
// timer, at most one tick ago. The acknowledgement also proves that all earlier entries have arrived.
//
// The heartbeat is still sent in these cases:
//   - The follower has not acknowledged any new entry. The appends may have been lost.
//   - The follower has just acknowledged an old entry. A slow disk may have delayed the response, so the timer may
//     have been reset long ago.
//   - The heartbeat belongs to a read round.
type heartbeats struct {
	// The followers in "current" have just acknowledged a new entry, so they need no heartbeat at this tick.
	current []uint64
	ticks   int
}

func (h *heartbeats) omits(m *raftmsg.Message) bool {
	return m.Type == raftpb.MsgHeartbeat && len(m.Context) == 0 && slices.Contains(h.current, m.To)
}

// reviewFollowers finds the followers that need no heartbeat at this tick, because they have just acknowledged a new
// entry.
//
// Call it before the tick is recorded in r.ends. Afterwards, AgeTicks would report every entry as old.
//
// Call it after Raft's tick, which may clear the followers' RecentActive flags. A follower without that flag needs a
// heartbeat, because it cannot receive the leadership until it responds.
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
