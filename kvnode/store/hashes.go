package store

import (
	"bytes"
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// checkHashes refuses a command if one of its keys hashes outside the shard's range (T5).
//
// A single-key command normally skips this check. The router chose the shard by that key, and the epoch check proves
// the choice right. But a shard that came from a split checks single keys too. The command may have been routed to
// the parent first, and then redirected.
func (h *replicaHandle) checkHashes(c *command.Command) *kvpb.ErrorDetail {
	if c.Kind.IsWrite() && h.row.Parent != 0 {
		return h.checkHash(c.Key)
	}
	for i := range c.Writes {
		if d := h.checkHashesOf(c, &c.Writes[i]); d != nil {
			return d
		}
	}
	return nil
}

// checkHashesOf checks one comparison or operation of c. The bounds of a range are no keys. Only a part of a transaction
// may have a range that reaches beyond the shard, and the epoch proves that the other parts have the rest.
func (h *replicaHandle) checkHashesOf(c, op *command.Command) *kvpb.ErrorDetail {
	if op.Kind != command.CompareCount {
		return h.checkHash(op.Key)
	}
	if len(op.Value) > 0 && bytes.Compare(op.Key, op.Value) >= 0 { // an empty range has no keys anywhere
		return nil
	}
	owned, needed := h.hashes(), partition.OfKeys(op.Key, op.Value)
	if (c.Step != nil && needed == partition.Whole) || (owned.Contains(needed.First) && owned.Contains(needed.Last)) {
		return nil
	}
	return refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard, "the range from %.64q has keys outside the hash range %v of shard %v", op.Key, owned, h.shard)
}

// checkRead refuses a read that is not for this shard.
func (h *replicaHandle) checkRead(r *Request) *kvpb.ErrorDetail {
	if r.txnRead != nil {
		return h.checkFetch(r)
	}
	if r.readsCollection() {
		return h.checkCollectionRead(r)
	}
	if counters := r.Call.GetCounters(); counters != nil {
		return h.checkCounters(counters)
	}
	if wait := r.Call.GetWait(); wait != nil {
		return h.checkHash(wait.Key)
	}
	if get := r.Call.GetGet(); h.row.Parent != 0 && get != nil {
		return h.checkHash(get.Key)
	}
	return nil
}

func (h *replicaHandle) checkHash(key []byte) *kvpb.ErrorDetail {
	if owned := h.hashes(); !owned.Contains(partition.Of(key)) {
		return refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard, "the key %.64q is outside the hash range %v of shard %v", key, owned, h.shard)
	}
	return nil
}

// checkStepHashes refuses a step of a transaction if the step names a key hash outside this shard's range (X11). Such
// a step has reached the wrong shard. Without the check, this shard would find no record of the transaction, and
// would abort a transaction that may have committed.
func (h *replicaHandle) checkStepHashes(c *command.Command) *kvpb.ErrorDetail {
	owned := h.hashes()
	for _, hash := range c.Hashes() {
		if !owned.Contains(hash) {
			return refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard, "the hash %08x is outside the hash range %v of shard %v", uint32(hash), owned, h.shard)
		}
	}
	return nil
}

// hashes returns the shard's hash range. A shard whose record has no range owns all hashes.
func (h *replicaHandle) hashes() partition.Range {
	if h.row.GetRange() == nil {
		return partition.Range{Last: math.MaxUint32}
	}
	return partition.Range{First: partition.Hash(h.row.Range.First), Last: partition.Hash(h.row.Range.Last)}
}
