package store

import (
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// workerSettler passes what a worker's leaders know of their followers' syncs on to their [settling], and holds back
// writes while too much is unsettled.
type workerSettler struct {
	feature
	responses []heldResponse // kept for its memory
}

// review must be called after each Ready of a replica, before its entries go to the applier and its reads to the readers.
func (ws *workerSettler) review(h *replicaHandle) {
	ws.worker.admission.reviewSteps(h)
	s, lag, term := &h.settling, h.raft.SyncLag(), h.raft.LeaderTerm()
	if term != s.term {
		s.end()
		if term != 0 {
			s.begin(term, lag.Inherited(), ws.store.config.Raft.Elapsed())
		}
	}
	if term == 0 {
		return
	}
	if awaited := lag.Awaited(); awaited > s.awaited.Load() {
		s.awaited.Store(awaited)
	}
	if synced := lag.SyncedByFollowers(); synced > s.synced {
		ws.responses = s.advance(synced, ws.responses)
		for i := range ws.responses {
			ws.responses[i].sendWhenSettled()
		}
		ws.responses = spare.Reset(ws.responses)
	}
}

// receiveReport takes a follower's answer to a request for a sync.
func (ws *workerSettler) receiveReport(h *replicaHandle, m *transport.Envelope) {
	if !h.raft.SyncLag().Reported(m.Generation, m.From, m.To, m.SyncedTo) {
		ws.store.metrics.strayMessages.Inc()
		return
	}
	ws.review(h)
	if h.raft.HasWork() {
		ws.worker.touch(h)
	}
}

// tick fails the held responses that are late. It also hastens the entries that no periodic sync has covered, because
// the plan may have none while the log still has the rule (R96).
func (ws *workerSettler) tick(h *replicaHandle) {
	ws.review(h)
	if !h.raft.Leads() {
		return
	}
	ws.responses = h.settling.takeLate(ws.responses)
	for i := range ws.responses {
		ws.responses[i].abandon(kvpb.Reason_REASON_DEADLINE)
	}
	ws.responses = spare.Reset(ws.responses)
	if ws.isStuck(h) {
		h.raft.SyncLag().Await(h.raft.Applicable())
	}
}

// isStuck reports whether responses must wait for an entry that even the periodic syncs should have settled by now.
func (ws *workerSettler) isStuck(h *replicaHandle) bool {
	return ws.store.awaitsMajority(h) && h.settling.ageMs(0, ws.store.config.Raft.Elapsed()) > maxUnhastenedMs
}

// boundsLag reports whether the leader waits for its followers' syncs, or at least limits their lag.
func (ws *workerSettler) boundsLag(h *replicaHandle) bool {
	return ws.store.Durability.rules.Load().boundsLag || ws.store.awaitsMajority(h)
}

// checkWrite refuses a write that would stay unsettled for long, and so would keep its key from being read (R52, R73).
func (ws *workerSettler) checkWrite(h *replicaHandle, r *Request, nowMs uint64) *kvpb.ErrorDetail {
	s := ws.store
	if r.isRead() || !h.raft.Leads() || !ws.boundsLag(h) {
		return nil
	}
	limitMs := uint64(s.config.MaxSyncLag.Milliseconds())
	frozen := s.awaitsMajority(h) && h.raft.Fitness().NeedsFrozenVoter()
	if (!frozen && h.settling.ageMs(0, nowMs) <= limitMs) || (request.Resolves(r.Call) && r.useReserve()) {
		return nil
	}
	// Wake the leader, in case it quiesced before a change of the durability settings turned this check on. It would
	// otherwise get no reports, and refuse writes forever.
	ws.worker.touch(h)
	s.metrics.syncLagRefusals.Inc()
	switch {
	case frozen:
		return busy(h.shard, 50, "the majority of shard %v needs a damaged replica that is being rebuilt; it accepts writes again when that has ended, "+
			"or another replica is back: see miructl cluster health", h.shard)
	case h.settling.ageMs(h.raft.SyncLag().AppliedByMajority(), nowMs) > limitMs/2: // Applying then takes most of the time.
		return busy(h.shard, 20, "most replicas of shard %v are far behind in applying its writes, because those take much work or the stores are slow "+
			"or cut off; it accepts writes again when they have caught up", h.shard)
	}
	return busy(h.shard, 20, "most replicas of shard %v have not synced its writes for %v; it accepts writes again when their disks have caught up",
		h.shard, s.config.MaxSyncLag)
}

// keepsAwake reports whether a leader still needs heartbeats, which carry the progress of syncs in both directions. That
// is so until its entries are settled, and it has announced that (R64).
func (ws *workerSettler) keepsAwake(h *replicaHandle) bool {
	lag := h.raft.SyncLag()
	return (ws.boundsLag(h) && (lag.Pending() || lag.Unannounced())) || !h.settling.mayQuiesce()
}
