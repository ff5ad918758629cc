package store

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/kvnode/lru"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// workerEviction serves the Evict requests for the shards of one worker (R58).
//
// A request gives a target size for a namespace in one shard, rather than an amount to evict. So it is safe to repeat
// the request, or to send it from several routers. Each request does a bounded amount of work:
//
//  1. The worker passes the request to the applier, together with the namespace's sweep (a cursor that finds keys to
//     evict). Only one request at a time gets the sweep.
//  2. The applier reads the namespace's size. If the size is above the target, the sweep chooses keys.
//  3. The worker proposes to delete each key, provided that the key's version is unchanged.
//  4. The worker takes the sweep back. It answers with the remaining size, and the age of the next keys to evict.
//
// A request holds the sweep until its deletions have ended, so that the next request does not evict for the same
// excess. A request that proposes no deletion does not wake a quiesced shard.
type workerEviction struct{ feature }

// replicaEviction is a leader's eviction state for the namespaces in its shard. The maps are keyed by namespace
// prefix. The worker owns this state.
type replicaEviction struct {
	sweeps map[string]*cacheSweep
	// removals counts the keys that this replica has evicted or expired as leader. The counts cover only the Raft
	// term in the field "term".
	removals map[string]removals
	term     uint64
}

type removals struct{ evicted, expired uint64 }

// cacheSweep is a leader's search for keys to evict from one namespace. While "busy" is true, one Evict request has
// exclusive use of the embedded Sweep.
type cacheSweep struct {
	lru.Sweep
	busy bool
	// cold describes the least recently used keys, as found by the last completed Evict request.
	cold lru.ColdKeys
	// firstMs and usedMs are the times at which this leader got the first and the last Evict request for the
	// namespace.
	firstMs, usedMs uint64
}

// evictionStep is one Evict request in progress. It runs first as a task on the applier, and then as an event on the
// worker.
type evictionStep struct {
	request *Request
	replica *replicaHandle
	sweep   *cacheSweep // nil if the request only reports the namespace's size, and evicts nothing
	table   *lru.Table
	nowMs   uint64

	response *kvpb.EvictResponse
	victims  []lru.Row
	err      error         // an error from the engine
	proposal *fsm.Proposal // nil until the deletion of the victims is proposed
}

// begin starts an Evict request that has passed admission.
func (we *workerEviction) begin(h *replicaHandle, r *Request) {
	if d := checkEvict(h, r.Call.GetEvict()); d != nil {
		r.refuse(d)
		return
	}
	nowMs := we.now()
	r.worksFor = h
	ask, step := r.Call.GetEvict(), &evictionStep{request: r, replica: h, nowMs: nowMs}
	if ask.Target != nil && !we.store.EvictionFence.admits(ask.PolicyRevision) {
		r.refuse(refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard,
			"store %v evicts nothing for revision %d of the access policy, which the placement driver has not confirmed: see miructl cluster health",
			we.store.config.Store, ask.PolicyRevision))
		return
	}
	if ask.IsCache {
		step.table = we.store.recency.track(ask.Prefix, nowMs, we.store.config.RecencyBytes)
		if sweep := h.eviction.sweepOf(ask.Prefix, nowMs); ask.Target != nil && !sweep.busy {
			sweep.busy, step.sweep = true, sweep
		}
	}
	we.worker.queueJob(job{replica: h, task: step})
}

// noteCount does for a leader in a read of counters what an Evict request without a target does. It keeps the use of
// the caches' keys recorded, and returns the removals if the read asks for them and there are any.
func (we *workerEviction) noteCount(h *replicaHandle, ask *kvpb.CountersRequest) *kvpb.Removals {
	for _, i := range ask.GetCaches() {
		prefix, nowMs := ask.Namespaces[i], we.now()
		if len(partition.Tag(prefix)) == len(prefix) || h.hashes().Contains(partition.Of(prefix)) {
			we.store.recency.track(prefix, nowMs, we.store.config.RecencyBytes)
			h.eviction.sweepOf(prefix, nowMs)
		}
	}
	if !ask.GetWithRemovals() || len(ask.Namespaces) == 0 {
		return nil
	}
	total := h.eviction.count(h.raft.Term(), ask.Namespaces[0], removals{})
	if total == (removals{}) {
		return nil
	}
	return &kvpb.Removals{Shard: uint64(h.shard), Term: h.eviction.term, Evicted: total.evicted, Expired: total.expired}
}

func (we *workerEviction) now() uint64 { return lru.Time(we.store.config.Raft.Elapsed()) }

func checkEvict(h *replicaHandle, ask *kvpb.EvictRequest) *kvpb.ErrorDetail {
	if prefix, rest, _ := keyspace.CutNamespace(ask.GetPrefix()); len(prefix) == 0 || len(rest) > 0 {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "%.80q is not the prefix of a namespace", ask.GetPrefix())
	}
	return h.raft.CheckLeading()
}

// sweepOf returns a namespace's sweep, and creates one if necessary. The sweep is then kept for another cacheLeaseMs.
func (e *replicaEviction) sweepOf(prefix []byte, nowMs uint64) *cacheSweep {
	if e.sweeps == nil {
		e.sweeps = map[string]*cacheSweep{}
	}
	s := e.sweeps[string(prefix)]
	if s == nil {
		s = &cacheSweep{firstMs: nowMs}
		e.sweeps[string(prefix)] = s
	}
	s.usedMs = nowMs
	return s
}

func (s *cacheSweep) coldKeys(nowMs uint64) *kvpb.ColdKeys {
	if !s.cold.Scanned {
		return &kvpb.ColdKeys{}
	}
	usedMs := s.cold.UsedMs
	if s.cold.Untracked {
		usedMs = s.firstMs
	}
	return &kvpb.ColdKeys{Scanned: true, IdleMs: excess(nowMs, usedMs), Untracked: s.cold.Untracked, LargestBytes: s.cold.LargestBytes}
}

func (s *evictionStep) execute(a *applier) bool {
	h := s.replica
	s.err = a.search(h, s.choose)
	err := s.err // Copy the error now, because the worker owns s once it is posted.
	a.worker.inbox.post(s)
	return err == nil || a.failReplica(h, "choose the keys to evict", err)
}

// choose selects the keys to evict. It also puts the namespace's current key count and size into the response. The
// evicted keys are subtracted later.
func (s *evictionStep) choose(m *fsm.Machine) error {
	if err := m.Load(); err != nil {
		return err
	}
	ask := s.request.Call.GetEvict()
	size, err := m.SizeOf(ask.Prefix)
	if err != nil {
		return err
	}
	s.response = &kvpb.EvictResponse{Keys: size.Keys, Bytes: size.Bytes, Counted: m.IsCounted()}
	s.response.Exhausted = m.State().Mode.Kind != command.ReadWrite || size.Keys == 0 || (ask.OnlyExpiring && size.Expiring == 0)
	need := lru.Amount{Keys: excess(size.Keys, ask.Target.GetKeys()), Bytes: excess(size.Bytes, ask.Target.GetBytes())}
	if s.sweep == nil || !m.IsCounted() || s.response.Exhausted || (need == (lru.Amount{}) && !ask.Target.Scan) {
		return nil
	}
	freezes := m.State().Freezes
	if f := freezes.Of(ask.Prefix); f.ID != 0 && f.Scope == "" {
		return nil // The shard would refuse all evictions (X59).
	}
	var sparing command.Freeze
	defer func() {
		if len(s.victims) == 0 {
			s.replica.txns.freezeShares.charge(sparing, s.replica.raft.Now())
		}
	}()
	s.victims, err = s.sweep.Choose(s.table, func(from, to []byte, visit func(lru.Row) bool) error {
		return m.VisitCache(ask.Prefix, from, to, func(k *fsm.CachedKey) bool {
			s.request.countRow(k.Record.Value)
			f := freezes.Of(k.Key)
			sparing = cmp.Or(f, sparing)
			return visit(lru.Row{
				Key: k.Key, Version: k.Record.Version, Bytes: k.Bytes, ReadBytes: len(k.Key) + len(k.Record.Value),
				Evictable: !k.Locked && f.ID == 0 && (k.Record.Expiry != 0 || !ask.OnlyExpiring) && !functionkey.Is(k.Key),
			})
		})
	}, lru.Goal{Need: need, NowMs: s.nowMs, MinIdleMs: ask.Target.MinIdleMs})
	return err
}

func excess(size, limit uint64) uint64 { return size - min(size, limit) }

// handle proposes to delete the keys that were chosen for eviction. It runs again when the proposal has ended, and
// then answers the Evict request.
func (s *evictionStep) handle(w *worker) {
	h := s.replica
	// Check again that the Evict request is based on current settings. The namespace's quota or eviction setting may
	// have changed since the request arrived.
	admitted := w.store.EvictionFence.admits(s.request.Call.GetEvict().PolicyRevision)
	if s.proposal == nil && len(s.victims) > 0 && w.replicas[h.shard] == h && admitted {
		s.propose(w)
		return
	}
	if s.sweep != nil {
		s.sweep.busy, s.sweep.cold = false, s.sweep.ColdKeys()
	}
	switch {
	case w.replicas[h.shard] != h:
		s.request.refuse(w.store.noReplica(h.shard))
	case s.err != nil:
		s.request.refuse(h.suspendedRefusal(s.err.Error()))
	// If the proposal has failed, tell the router to retry. The deletions may still commit, but a retry is safe: it
	// only evicts down to the same target size.
	case s.proposal != nil && s.proposal.Failure != nil:
		s.request.refuse(retryAtLeader(h.shard, s.proposal.Failure))
	default:
		s.respond()
	}
}

func (s *evictionStep) abandon() { s.request.refuse(s.request.store.shuttingDown(s.replica.shard)) }

// refuseSteps refuses the Evict requests among a discarded replica's queued work, and returns the remaining work.
// Call it before passing the work to abandon(). Otherwise the routers would wrongly be told that the whole store is
// stopping.
func (we *workerEviction) refuseSteps(jobs []job) []job {
	return slices.DeleteFunc(jobs, func(j job) bool {
		step, isStep := j.task.(*evictionStep)
		if isStep {
			step.request.refuse(we.store.noReplica(step.replica.shard))
		}
		return isStep
	})
}

func (s *evictionStep) propose(w *worker) {
	s.proposal = &fsm.Proposal{Command: command.Command{Kind: command.Batch}, Deadline: s.request.deadline}
	s.proposal.Done = func(p *fsm.Proposal) { w.inbox.post(stepEnded{s.replica, p, s}) }
	for _, v := range s.victims {
		s.proposal.Command.Writes = append(s.proposal.Command.Writes, fsm.Evict(v.Key, v.Version))
	}
	s.replica.propose(s.proposal)
	w.touch(s.replica)
}

// respond answers the Evict request with the namespace's remaining size: the size before the eviction, minus the
// deleted keys. It checks the outcome of each proposed deletion. All deletions fail if one of the chosen keys is
// locked, or if the shard currently allows no writes.
func (s *evictionStep) respond() {
	got, prefix := s.response, s.request.Call.GetEvict().Prefix
	if s.proposal != nil {
		s.request.work += s.proposal.Cost.Work
		for i := range s.proposal.Outcome.Writes {
			if s.proposal.Outcome.Writes[i].Applied {
				got.Evicted++
				got.Keys--
				got.Bytes = excess(got.Bytes, s.victims[i].Bytes)
			}
		}
	}
	total := s.replica.eviction.count(s.replica.raft.Term(), prefix, removals{evicted: got.Evicted})
	got.Term, got.EvictedInTerm, got.ExpiredInTerm = s.replica.eviction.term, total.evicted, total.expired
	if sweep := s.replica.eviction.sweeps[string(prefix)]; sweep != nil && s.request.Call.GetEvict().IsCache {
		got.ColdKeys = sweep.coldKeys(s.nowMs)
	}
	s.request.send(&kvpb.Response{Answer: &kvpb.Response_Evict{Evict: got}})
}

// countExpired counts, by namespace, the expired keys that the given proposal has removed.
func (e *replicaEviction) countExpired(term uint64, reaps *fsm.Proposal) {
	for i := range reaps.Outcome.Writes {
		prefix, _, _ := keyspace.CutNamespace(reaps.Command.Writes[i].Key)
		if len(prefix) > 0 && reaps.Outcome.Writes[i].ReapedKey() {
			e.count(term, prefix, removals{expired: 1})
		}
	}
}

// count adds to a namespace's numbers of evicted and expired keys, and returns the totals for the given Raft term.
func (e *replicaEviction) count(term uint64, prefix []byte, more removals) removals {
	if term != e.term || e.removals == nil {
		e.term, e.removals = term, map[string]removals{}
	}
	sum, known := e.removals[string(prefix)]
	if more == (removals{}) || (!known && len(e.removals) >= maxTrackedNamespaces) {
		return sum
	}
	sum.evicted += more.evicted
	sum.expired += more.expired
	e.removals[string(prefix)] = sum
	return sum
}

// tick frees the eviction state of each namespace that has had no Evict request for cacheLeaseMs.
func (we *workerEviction) tick() {
	if we.worker.ticks%evictionTicks != 0 {
		return
	}
	now := we.now()
	we.store.recency.dropLapsed(now)
	for _, h := range we.worker.byShard {
		maps.DeleteFunc(h.eviction.sweeps, func(_ string, s *cacheSweep) bool { return !s.busy && s.usedMs+cacheLeaseMs < now })
	}
}
