package store

import (
	"cmp"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// syncRequest is a leader's latest request that this follower apply and sync its log up to an index (R98). The worker
// notes it, the applier passes a report to the response syncer, and that sends it after its next sync.
type syncRequest struct {
	mu sync.Mutex
	// Only the worker writes "index", so it may read it without the lock.
	index        uint64
	leader, peer ident.PeerID
	// reported is the index of the last report that was passed to the response syncer.
	reported uint64
}

// syncReport is a follower's report that waits for its sync.
type syncReport struct {
	shard        ident.ShardID
	generation   uint32
	leader, peer ident.PeerID
	index        uint64
	needs        syncPoint
}

// receiveSyncRequest makes a follower apply the requested entries as soon as they are committed.
func (w *worker) receiveSyncRequest(h *replicaHandle, m *transport.Envelope) {
	if id := h.raft.Identity(); m.Generation != id.Generation || m.To != id.Peer {
		w.store.metrics.strayMessages.Inc()
		return
	}
	q := &h.syncRequest
	q.mu.Lock()
	// A leader repeats a request if the report is lost, and a new leader has had none.
	q.index, q.leader, q.peer, q.reported = m.SyncTo, m.From, m.To, min(q.reported, m.SyncTo-1)
	q.mu.Unlock()
	if h.queueState == inDeferred {
		w.submit(h)
	}
	if applied := h.appliedIndex.Load(); applied >= m.SyncTo {
		w.store.reportSync(h, applied, syncPoint{})
	}
}

// isAskedFor reports whether the leader waits for this follower to apply the run.
func (h *replicaHandle) isAskedFor(j *job) bool {
	return len(j.run.Entries) > 0 && j.run.Entries[0].GetIndex() <= h.syncRequest.index
}

// reportSync has an applied index reported once it is synced, if the leader waits for that.
func (s *Store) reportSync(h *replicaHandle, applied uint64, needs syncPoint) {
	q := &h.syncRequest
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reported < q.index && q.reported < applied {
		q.reported = applied
		s.responseSyncer.reports.post(syncReport{h.shard, h.row.Generation, q.leader, q.peer, applied, needs})
	}
}

// sendReports sends reports whose syncs are done, in one frame for each store.
func (t *responseSyncer) sendReports(reports []syncReport) {
	slices.SortStableFunc(reports, func(a, b syncReport) int { return cmp.Compare(a.leader.Store(), b.leader.Store()) })
	for i, r := range reports {
		t.envelopes = append(t.envelopes, transport.Envelope{
			Shard: r.shard, Generation: r.generation, From: r.peer, To: r.leader, SyncedTo: r.index,
			Message: raftmsg.Message{From: uint64(r.peer), To: uint64(r.leader)},
		})
		if i+1 == len(reports) || reports[i+1].leader.Store() != r.leader.Store() {
			t.store.config.Network.Send(r.leader.Store(), t.envelopes)
			t.envelopes = spare.Reset(t.envelopes)
		}
	}
}
