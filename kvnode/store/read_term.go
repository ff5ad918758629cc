package store

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// A view is not a snapshot: a confirmed read also sees the writes that are applied while it waits for a reader
// goroutine. After a leader change, these can be writes that the new leader has not applied. A recovery without this
// store would lose such writes (R22), so the read must not show them (R12b).

// publishTerm makes the replica's Raft term visible to the reader goroutines. The worker must call this method before
// passing entries or a snapshot to the applier.
func (h *replicaHandle) publishTerm() { h.term.Store(h.raft.Term()) }

// endReads makes the pending reads of a removed replica fail. That is needed because the shard's next replica on this
// store may write to the same space.
func (h *replicaHandle) endReads() { h.term.Store(math.MaxUint64) }

// showsState reports whether a response to a read depends on the data.
func showsState(response *kvpb.Response) bool {
	return response.GetError() == nil || response.GetError().GetWrongType()
}

// outlastedItsTerm reports whether a linearizable read may have seen an entry from a later term than the term in
// which the read was confirmed.
func (r *Request) outlastedItsTerm() bool {
	if r.merged != nil {
		return slices.ContainsFunc(r.merged.shards, func(p pageShard) bool { return p.term != 0 && p.replica.term.Load() > p.term })
	}
	// The request is a step of a backup's cut. Its response describes a snapshot that was taken before the ReadIndex
	// round, so later entries cannot affect it.
	if r.replica == nil {
		return false
	}
	return r.read.Term != 0 && r.replica.term.Load() > r.read.Term
}

func (r *Request) deposed() *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_NOT_LEADER, r.shard(), "store %v lost the leadership during the read", r.store.config.Store)
}
