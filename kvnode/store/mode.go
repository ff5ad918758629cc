package store

import "github.com/miruvor/miruvor/proto/kvpb"

// lossSigns lets a standby notice that the shard has lost keys without a write (B25). The time is that of a SetMode's
// entry, and the other signs are no older, so a reset cannot hide between them.
func (h *replicaHandle) lossSigns(timeMs uint64) *kvpb.LossSigns {
	return &kvpb.LossSigns{TimeMs: timeMs, Resets: h.weigh(h.lastReset().FromMs), Recoveries: h.losses()}
}

// losses changes whenever the shard is recovered with a possible loss. That is every recovery, because any may be a
// return to volume snapshots, of whose loss no process knows (F28).
func (h *replicaHandle) losses() uint64 {
	return h.weigh(uint64(h.row.GetFormation().NewestLoss()) + h.recoveries.Load())
}

// weigh multiplies a number that children inherit by the shard's hashes, so that a split keeps the sum over all shards.
func (h *replicaHandle) weigh(n uint64) uint64 {
	hashes := h.hashes()
	return n * (uint64(hashes.Last-hashes.First) + 1)
}
