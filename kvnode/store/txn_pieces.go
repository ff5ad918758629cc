package store

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// checkPiece makes the checks for which a leader would have to see the whole transaction, from what the router says
// about it (X35). Once the last piece is in the log, no replica can refuse it for lack of memory.
func (s *Store) checkPiece(h *replicaHandle, p *kvpb.TxnPiece) *kvpb.ErrorDetail {
	if d := h.checkHash(p.Key); d != nil {
		return d
	}
	if limit := uint64(piecedMemoryFactor * s.config.MaxInFlightBytes); p.MemoryBytes > limit {
		return h.ifLeading(refusal.AtLimit(redislimit.Memory, h.shard,
			"the commit needs %d bytes of memory, and store %v has %d for one; nothing was written: change fewer or shorter values, or raise the stores' --memory",
			p.MemoryBytes, s.config.Store, limit))
	}
	for _, ms := range p.ExpiriesMs {
		if d := s.checkExpiries(h, &command.Command{Expiry: command.Expiry{Lifetime: command.Until, Ms: ms}}); d != nil {
			return d
		}
	}
	return nil
}

// dropEarlyDraft turns a piece of a draft into a plain one while the shard's level is too low for it (C45), so that
// routers need not know the level.
func (h *replicaHandle) dropEarlyDraft(c *command.Command) {
	if h.level.load() < level.StringDrafts {
		c.ClearDraft()
	}
}

// piecedMemory returns what the transaction needs that this request completes, or zero.
func (r *Request) piecedMemory() int {
	if p := r.Call.GetLargeTxn().GetPiece(); p.GetLast() {
		return int(p.MemoryBytes)
	}
	return 0
}
