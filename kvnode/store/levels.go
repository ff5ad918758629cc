package store

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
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

// NoteClusterLevel records that the cluster has reached a feature level. The
// shards that this store leads follow.
func (s *Store) NoteClusterLevel(l level.Level) { s.clusterLevel.raise(l) }

// raiseLevels proposes the cluster's level in the shards that are below it.
func (w *worker) raiseLevels() {
	s := w.store
	if w.ticks%raiseTicks != 0 || w.departing || s.config.PeerLevel == nil {
		return
	}
	target, budget := min(s.ClusterLevel(), s.config.Raft.Newest), max(1, maxRaises/len(s.workers))
	for _, h := range w.byShard {
		current := h.level.load()
		s.NoteClusterLevel(current)
		if current >= target || budget == 0 || h.raising || !h.raft.Leads() || h.raft.Ended() || !s.membersSupport(h, target) {
			continue
		}
		budget--
		h.raising = true
		h.raft.Propose(&fsm.Proposal{
			Command: command.Command{Kind: command.RaiseLevel, Number: int64(target)},
			Done:    func(*fsm.Proposal) { w.inbox.post(raiseEnded{h}) },
		})
		w.touch(h)
	}
}

// membersSupport reports whether the stores of all other members, learners
// included, have reported a level in a handshake.
func (s *Store) membersSupport(h *replicaHandle, l level.Level) bool {
	conf := h.raft.Configuration()
	for _, member := range conf.Members() {
		if store := member.Store(); store != s.config.Store && s.config.PeerLevel(store) < l {
			return false
		}
	}
	return true
}

// raiseEnded reports that a RaiseLevel proposal was applied or failed. The
// shard's level shows which, and a failed one is proposed again.
type raiseEnded struct{ replica *replicaHandle }

func (e raiseEnded) handle(*worker) { e.replica.raising = false }

// checkLevel refuses a command above the shard's level before it reaches the log (L4).
func (h *replicaHandle) checkLevel(c *command.Command) *kvpb.ErrorDetail {
	if needed := c.Level(); needed > h.level.load() {
		return aboveLevel(h, needed)
	}
	if h.level.load() < level.FieldExpiry && (expiresFields(*c) || slices.ContainsFunc(c.Writes, expiresFields)) {
		return aboveLevel(h, level.FieldExpiry)
	}
	return nil
}

// expiresFields is no part of Command.Level, because an older leader proposes such an op in its own format.
func expiresFields(c command.Command) bool {
	return (c.Kind == command.Collection || c.Kind == command.CollectionRead) && collection.ExpiresFields(c.Value)
}

// ifLeading returns a refusal that only the leader may give, and NOT_LEADER on other replicas. A
// follower may be behind the shard's level, and a router that believed it would give up atomicity.
func (h *replicaHandle) ifLeading(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	return cmp.Or(h.raft.CheckLeading(), d)
}

func aboveLevel(h *replicaHandle, needed level.Level) *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_UNIMPLEMENTED, h.shard,
		"the request needs feature level %d, and shard %v is at level %d: `miructl cluster level` shows what blocks the raise",
		needed, h.shard, h.level.load())
}
