package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// heartbeats omits the periodic heartbeat to a follower that has acknowledged an entry which was appended since the
// last tick (R42). That append has reset the follower's election timer, and the response has shown that nothing is
// lost. A follower thus goes at most one tick longer without a message.
//
// It is not enough that an append was sent, because the append may be lost. Nor is it enough that any response has
// arrived, because the response may have waited long for a disk. The heartbeats of a read round are never omitted.
type heartbeats struct {
	current []uint64 // the followers that need no heartbeat at this tick
	ticks   int
}

func (h *heartbeats) omits(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgHeartbeat && len(m.Context) == 0 && slices.Contains(h.current, m.To)
}

// reviewFollowers decides what a leader sends at this tick. Call it before r.ends is ticked.
//
// Call it after Raft's tick, which may mark all followers as inactive. An inactive follower needs a heartbeat,
// because only an active follower can take over the leadership.
func (r *Replica) reviewFollowers() {
	h := &r.heartbeats
	h.current = h.current[:0]
	if !r.Leads() {
		// Send the delayed appends now. A removed leader sends no more heartbeats that could supersede them.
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
