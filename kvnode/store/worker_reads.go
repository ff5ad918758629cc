package store

import (
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/shard"
)

// confirm is called when Raft allows a read to be served, for example after a ReadIndex round. It stores the shard's
// current time in the request. A transactional read also gets the shard's version. confirm then checks whether the
// read must wait for transaction locks (X6).
func (w *worker) confirm(q *shard.Read) {
	r := q.Owner.(*Request)
	// If the request belongs to a cut, send the prepared response in r.found. Such a request was only waiting for Raft
	// to confirm that this replica still leads.
	if r.isOfCut() {
		r.respond(r.found)
		return
	}
	h := r.replica
	if h.end.Load() != nil { // If the shard has split, its children may have newer values than this replica (S13).
		r.refuse(h.ended())
		return
	}
	if r.page != nil {
		r.page.Confirmed()
		return
	}
	r.at = h.readTime(r.at).of(r.Call)
	if r.txnRead != nil {
		*r.txnRead = txnRead{version: h.version.Load(), locks: h.locks}
	}
	r.stamp = newPageStamp(h, r.Call.GetScanPage())
	if !h.locks.Locked() || !w.locks.holdRead(r) {
		w.retainView(r)
	}
}

// retainView gives a read its own reference to the replica's data, which keeps the data readable until the read ends
// (R33). It then queues the read for submitReads.
func (w *worker) retainView(r *Request) {
	r.replica.view.Retain()
	r.read.View = r.replica.view
	w.confirmed = append(w.confirmed, r)
}

// submitReads hands the reads that are ready to be served to the reader goroutines.
func (w *worker) submitReads() {
	if len(w.confirmed) == 0 {
		return
	}
	w.store.readers.jobs.post(w.confirmed...)
	w.confirmed = spare.Reset(w.confirmed)
}
