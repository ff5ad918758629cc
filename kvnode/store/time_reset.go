package store

import (
	"time"

	"github.com/miruvor/miruvor/internal/level"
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

func (rh *replicaHost) ResetTarget() uint64 {
	s, h := rh.worker.store, rh.replica
	until := s.resetUntilMs.Load()
	if until == 0 || s.config.Raft.Elapsed() >= until || rh.Level() < level.Clocks || s.timeAhead(h).Milliseconds() < command.MinResetMs {
		return 0
	}
	return h.raft.AgreedTime()
}

func (rh *replicaHost) LastReset() fsm.TimeReset { return rh.replica.lastReset() }

func (h *replicaHandle) lastReset() fsm.TimeReset {
	if r := h.reset.Load(); r != nil {
		return *r
	}
	return fsm.TimeReset{}
}

// wasResetSince reports whether the shard's time was set back during a read. The read may then have taken a new key for
// expired.
func (h *replicaHandle) wasResetSince(at readTime) bool { return at.shard > h.time.Load() }
