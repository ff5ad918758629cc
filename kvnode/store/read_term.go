package store

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// This file keeps a read from showing writes of a later Raft term (R12b).
//
// After its leadership check, a read may wait for a reader goroutine. An engine.View is not a snapshot, so the read
// also sees the writes that are applied during this wait. If the leader changes meanwhile, this replica may apply a
// write before the new leader does. A recovery without this store would lose that write (R22), although a client has
// seen it.

// publishTerm makes the replica's Raft term visible to the reader goroutines. The worker must call this method before
// passing entries or a snapshot to the applier.
func (h *replicaHandle) publishTerm() { h.term.Store(h.raft.Term()) }

// endReads makes the pending reads of a removed replica fail, by making their Raft term look outdated. Otherwise the
// reads could see writes of the shard's next replica on this store, which may use the same space.
func (h *replicaHandle) endReads() { h.term.Store(math.MaxUint64) }

// showsState reports whether a response to a read depends on the data.
func showsState(response *kvpb.Response) bool {
	return response.GetError() == nil || response.GetError().GetWrongType()
}

// outlastedItsTerm reports whether a linearizable read may have seen an entry from a later term than the term in
// which the read was confirmed. A reset of the shard's time ends a read in the same way.
func (r *Request) outlastedItsTerm() bool {
	if r.merged != nil {
		return slices.ContainsFunc(r.merged.shards, func(p pageShard) bool {
			return p.term != 0 && (p.replica.term.Load() > p.term || p.replica.wasResetSince(p.at))
		})
	}
	// Only the request that confirms a cut has no replica. The shard's snapshot for the cut was taken before this
	// request arrived, so it cannot contain entries of a later term.
	if r.replica == nil {
		return false
	}
	if r.pin == nil && r.replica.wasResetSince(r.at) {
		return true
	}
	return r.read.Term != 0 && r.replica.term.Load() > r.read.Term
}

func (r *Request) deposed() *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_NOT_LEADER, r.shard(), "store %v lost the leadership during the read", r.store.config.Store)
}
