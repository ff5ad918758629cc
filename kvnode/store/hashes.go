package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// checkHashes refuses a command with a key outside the shard (T5). The epoch covers only the key by
// which a request was routed. A single key is checked only in the child of a split, where a router
// has rerouted it.
func (h *replicaHandle) checkHashes(c *command.Command) *kvpb.ErrorDetail {
	if c.Kind.IsWrite() && h.row.Parent != 0 {
		return h.checkHash(c.Key)
	}
	for i := range c.Writes {
		if d := h.checkHash(c.Writes[i].Key); d != nil {
			return d
		}
	}
	return nil
}

// checkReadHash is checkHashes for a read.
func (h *replicaHandle) checkReadHash(r *Request) *kvpb.ErrorDetail {
	if get := r.Call.GetGet(); h.row.Parent != 0 && get != nil {
		return h.checkHash(get.Key)
	}
	return nil
}

func (h *replicaHandle) checkHash(key []byte) *kvpb.ErrorDetail {
	if h.row.GetRange() == nil {
		return nil
	}
	owned := partition.Range{First: partition.Hash(h.row.Range.First), Last: partition.Hash(h.row.Range.Last)}
	if owned.Contains(partition.Of(key)) {
		return nil
	}
	return refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard, "the key %.64q is outside the hash range %v of shard %v", key, owned, h.shard)
}
