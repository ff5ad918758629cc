package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/fsm"
)

func (rh *replicaHost) Ended() bool { return rh.replica.end.Load() != nil }

func (rh *replicaHost) Conditions() fitness.Conditions { return rh.worker.eligibility.of(rh.replica) }

func (rh *replicaHost) NextExpiry() uint64 { return rh.replica.nextDue.Load() }

func (rh *replicaHost) CountExpired(p *fsm.Proposal) {
	rh.replica.eviction.countExpired(rh.replica.raft.Term(), p)
}

// MembersSupport reports whether the stores of all members, including learners, support a feature level. Each store
// reports its level in the handshake of its connection.
func (rh *replicaHost) MembersSupport(l level.Level) bool {
	s, conf := rh.worker.store, rh.replica.raft.Configuration()
	for _, member := range conf.Members() {
		if store := member.Store(); store != s.config.Store && s.config.PeerLevel(store) < l {
			return false
		}
	}
	return true
}

func (rh *replicaHost) Search(doing string, search upkeep.Search, done func()) {
	rh.worker.queueJob(job{replica: rh.replica, task: upkeepSearch{rh.replica, doing, search, done}})
}

// upkeepSearch is a task in which the applier searches a replica's data for background work.
type upkeepSearch struct {
	replica *replicaHandle
	doing   string
	search  upkeep.Search
	done    callback
}

func (t upkeepSearch) execute(a *applier) bool {
	h := t.replica
	if err := a.search(h, t.search); err != nil {
		return a.failReplica(h, t.doing, err)
	}
	h.nextDue.Store(h.machine.NextDue()) // The search may have updated the time at which the next record expires.
	a.worker.inbox.post(t.done)
	return true
}

// targetLevel returns the feature level to which the worker should raise its shards.
//
// If one of the shards is already above Store.ClusterLevel, targetLevel also raises ClusterLevel to match. In this
// way the store learns of an upgrade even without the placement driver.
func (w *worker) targetLevel() level.Level {
	s := w.store
	for _, h := range w.byShard {
		s.NoteClusterLevel(h.level.load())
	}
	return min(s.ClusterLevel(), s.config.Raft.Newest)
}

func (s *Store) garbageAge() (age time.Duration) {
	for _, w := range s.workers {
		age = max(age, w.upkeep.GarbageAge())
	}
	return age
}

func (s *Store) expiredAge() (age time.Duration) {
	for _, w := range s.workers {
		age = max(age, w.upkeep.ExpiredAge())
	}
	return age
}

// upkeepProblems returns at most one problem of each kind.
func (s *Store) upkeepProblems() []*pdpb.StoreProblem {
	var garbage, expiry *pdpb.StoreProblem
	for _, w := range s.workers {
		garbage, expiry = cmp.Or(garbage, w.upkeep.GarbageProblem()), cmp.Or(expiry, w.upkeep.ExpiryProblem())
	}
	return slices.DeleteFunc([]*pdpb.StoreProblem{garbage, expiry}, func(p *pdpb.StoreProblem) bool { return p == nil })
}
