package store

import (
	"cmp"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// risingLevel is a feature level that never falls. It is safe for concurrent use.
type risingLevel struct{ value atomic.Uint32 }

func (r *risingLevel) load() level.Level { return level.Of(r.value.Load()) }

func (r *risingLevel) raise(to level.Level) {
	for {
		old := r.value.Load()
		if old >= uint32(to) || r.value.CompareAndSwap(old, uint32(to)) {
			return
		}
	}
}

// ClusterLevel is the highest feature level that the store has learned from the
// placement driver or from its own shards.
func (s *Store) ClusterLevel() level.Level { return s.clusterLevel.load() }

// NoteClusterLevel records that the cluster has reached a feature level. The store then raises the shards that it
// leads to that level.
func (s *Store) NoteClusterLevel(l level.Level) { s.clusterLevel.raise(l) }

// checkLevel refuses a command that needs a higher feature level than the shard has. Such a command thus never
// reaches the log (L4).
func (h *replicaHandle) checkLevel(c *command.Command) *kvpb.ErrorDetail {
	if needed := c.Level(); needed > h.level.load() {
		return aboveLevel(h, needed)
	}
	return nil
}

// ifLeading returns the given error on the leader, and NOT_LEADER on other replicas. It is for errors that a lagging
// follower could report wrongly.
//
// For example, a follower may still be at a lower feature level than its leader.
func (h *replicaHandle) ifLeading(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	return cmp.Or(h.raft.CheckLeading(), d)
}

func aboveLevel(h *replicaHandle, needed level.Level) *kvpb.ErrorDetail {
	return refusal.AtLimit(redislimit.Level, h.shard, "the request needs feature level %d, and shard %v is at level %d: %s",
		needed, h.shard, h.level.load(), level.Remedy)
}
