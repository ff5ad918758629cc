package store

import (
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// AllowTimeReset lets this store's leaders set their shards' time back, for a few seconds (R86). A store never decides
// that itself, because clocks that are all behind look like a shard that is ahead.
func (s *Store) AllowTimeReset() { s.resetUntilMs.Store(s.config.Raft.Elapsed() + resetAllowedMs) }

// leadOf returns how far a shard's time is ahead, in whole seconds. It is zero if the skew between two leaders explains it.
func (s *Store) leadOf(shardMs, agreedMs uint64) time.Duration {
	if shardMs <= agreedMs+2*uint64(s.config.MaxClockSkew.Milliseconds()) {
		return 0
	}
	return time.UnixMilli(int64(shardMs)).Sub(time.UnixMilli(int64(agreedMs))).Truncate(time.Second)
}

// timeAhead is leadOf for a leader's shard, or zero if the store does not know the time. Any goroutine may call it.
func (s *Store) timeAhead(h *replicaHandle) time.Duration {
	shard := h.time.Load()
	agreed := h.raft.AgreedTime()
	if agreed == 0 || s.timeIsDisputed(h.raft.IsSoleVoter()) {
		return 0
	}
	return s.leadOf(shard, agreed)
}

// publishTimeline must precede publishApplied, so that no report shows a shard that is set back without its redating.
func (h *replicaHandle) publishTimeline() {
	if t := h.machine.Timeline(); t != h.timeline.Load() {
		h.timeline.Store(t)
	}
}

// reportTime adds to a leader's report how far its shard is ahead, and what wrong clocks have done to its keys (R87).
func (s *Store) reportTime(h *replicaHandle, r *pdpb.ReplicaReport) {
	r.TimeAheadS = uint64(s.timeAhead(h).Seconds())
	t := h.timeline.Load()
	if t == nil {
		return
	}
	if pass := t.Redating; pass != (fsm.Redating{}) {
		r.Redating = &pdpb.Redating{Pending: pass.Pending, Changed: pass.Changed, Left: pass.Left()}
	}
	for _, e := range t.EarlyExpiries {
		r.EarlyExpiries = append(r.EarlyExpiries, &pdpb.EarlyExpiry{RightMs: e.RightMs, NoticedMs: e.NoticedMs})
	}
}

func (rh *replicaHost) LacksEarlyExpiry() bool {
	h := rh.replica
	t := h.timeline.Load()
	return t != nil && rh.worker.store.timeAhead(h) > 0 && t.LacksEarlyExpiry(h.time.Load(), h.raft.AgreedTime())
}

func (rh *replicaHost) ResetTarget() uint64 {
	s, h := rh.worker.store, rh.replica
	until := s.resetUntilMs.Load()
	if until == 0 || s.config.Raft.Elapsed() >= until || s.timeAhead(h).Milliseconds() < command.MinResetMs {
		return 0
	}
	return h.raft.AgreedTime()
}

func (rh *replicaHost) PendingReset() fsm.TimeReset {
	if t := rh.replica.timeline.Load(); t == nil || !t.Redating.Pending {
		return fsm.TimeReset{}
	}
	return rh.replica.lastReset()
}

func (h *replicaHandle) lastReset() fsm.TimeReset {
	if r := h.reset.Load(); r != nil {
		return *r
	}
	return fsm.TimeReset{}
}

// wasResetSince reports whether the shard's time was set back during a read. The read may then have taken a new key for
// expired.
func (h *replicaHandle) wasResetSince(at readTime) bool { return at.shard > h.time.Load() }
