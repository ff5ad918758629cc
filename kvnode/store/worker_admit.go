package store

import "github.com/miruvor/miruvor/proto/kvpb"

// handleRequests hands requests to their replicas, or refuses them.
func (w *worker) handleRequests(requests []*Request) {
	if len(requests) == 0 {
		return
	}
	w.store.activity.note()
	now := w.store.config.Raft.Elapsed()
	for _, r := range requests {
		h := w.replicas[r.shard()]
		if r.isOfCut() {
			w.handleCutRequest(h, r, now)
			continue
		}
		if d := w.admit(h, r, now); d != nil {
			h.noteRefusal(r, d)
			r.refuse(d)
			continue
		}
		if w.admission.parks(h, r, now) || w.parkForReservation(h, r) {
			continue
		}
		if !r.isRead() && r.isStep() {
			if d := w.txns.admitStep(h, r); d != nil {
				r.refuse(d)
				continue
			}
		}
		if r.Call.GetFeedPage() != nil {
			h.beginFeedPage(r)
			continue
		}
		if r.Call.GetWait() != nil {
			bytes := r.leaveInFlight()
			h.waits.Begin(requestHost{r}, r.Call.GetWait(), bytes)
			continue
		}
		if r.Call.GetEvict() != nil {
			w.eviction.begin(h, r)
			continue
		}
		if w.scans.beginMergedPage(h, r) {
			continue
		}
		r.replica = h
		h.inFlight.Add(r.bytes)
		h.served.count(r)
		w.store.recency.noteUses(r, now)
		if r.isRead() {
			w.read(h, r)
		} else {
			r.expectSync()
			h.propose(r.proposal)
		}
		w.touchAfter(h, r)
	}
}

func (w *worker) admit(h *replicaHandle, r *Request, now uint64) *kvpb.ErrorDetail {
	if h == nil {
		return w.store.splitOrNoReplica(r.shard(), r.Call.GetTarget().GetEpoch())
	}
	if w.eligibility.hasWithdrawn(h) {
		return hungRefusal(r)
	}
	if r.deadline > 0 && r.deadline <= now {
		return refused(kvpb.Reason_REASON_DEADLINE, h.shard, "the deadline passed while the request waited for a worker of store %v", w.store.config.Store)
	}
	if d := h.checkEpoch(r.Call.GetTarget().GetEpoch()); d != nil {
		return d
	}
	if d := h.checkFloor(); d != nil {
		return d
	}
	if d := h.checkSuspended(); d != nil {
		return d
	}
	if d := w.room.checkWrite(h, r); d != nil {
		return d
	}
	if d := w.checkRoom(h, r); d != nil {
		w.store.load.overloads.Add(1)
		return d
	}
	if d := w.settler.checkWrite(h, r, now); d != nil {
		return d
	}
	if d := h.checkStamp(r); d != nil {
		return d
	}
	if d := r.prepare(); d != nil {
		return d
	}
	if r.isRead() {
		return h.checkRead(r)
	}
	if d := h.checkHashes(&r.proposal.Command); d != nil {
		return d
	}
	h.dropEarlyLease(&r.proposal.Command)
	h.dropEarlyDraft(&r.proposal.Command)
	if ask := r.Call.GetSetFreeze(); ask != nil {
		if d := h.admitFreeze(ask, &r.proposal.Command); d != nil {
			return d
		}
	}
	if d := h.checkLevel(&r.proposal.Command); d != nil {
		return h.ifLeading(d)
	}
	if piece := r.Call.GetLargeTxn().GetPiece(); piece != nil {
		return w.store.checkPiece(h, piece)
	}
	return w.store.checkExpiries(h, &r.proposal.Command)
}
