package cuts

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// hold keeps writers from the ranges of a snapshot, so that its attempt succeeds (B29). From the drain on, the leader
// refuses to prepare transactions that write there. From the mark on, it also parks all other writes to the ranges.
//
// Each millisecond of a hold takes holdCost milliseconds to pay off (B30). A hold takes over the debt of all holds that
// overlap its keys, and none begins while that is high. So concurrent holds are charged once, and the holds of other
// ranges do not count.
type hold struct {
	replica        *Replica
	ranges         ranges
	includesWrites bool
	open           bool
	// The times are those of Config.Elapsed. untilMs is the limit while the hold is open, and afterwards its end.
	beganMs, untilMs uint64
	// inheritedMs is when the earlier holds are paid off.
	inheritedMs uint64
}

func (r *Replica) beginHold(keys ranges) (*hold, *kvpb.ErrorDetail) {
	s, now := r.service, r.service.config.Elapsed()
	if r.attempt != nil {
		return nil, s.Lost(r.shard, "shard %v is taking part in the cut of a backup, which goes first", r.shard)
	}
	r.holds = slices.DeleteFunc(r.holds, func(h *hold) bool { return !h.open && h.paidMs(now) <= now })
	paid := now
	for _, h := range r.holds {
		if slices.ContainsFunc(keys, func(k *kvpb.SnapshotRange) bool { return h.ranges.overlap(k.Start, k.End) }) {
			paid = max(paid, h.paidMs(now))
		}
	}
	if debt := paid - now; debt > maxHoldDebtMs {
		d := s.Lost(r.shard, "snapshots have used their share of the time for which shard %v holds back writes to these keys", r.shard)
		d.RetryAfterMs = uint32(debt)
		return nil, d
	}
	h := &hold{replica: r, ranges: keys, open: true, beganMs: now, untilMs: s.afterTicks(s.config.MaxDrain), inheritedMs: paid}
	r.holds = append(r.holds, h)
	r.openHolds = append(r.openHolds, h)
	return h, nil
}

// paidMs does not charge the time beyond the hold's limit, during which the process may have stalled.
func (h *hold) paidMs(now uint64) uint64 {
	return h.inheritedMs + holdCost*max(1, min(now, h.untilMs)-h.beganMs)
}

// includeWrites does nothing if h is nil or has ended.
func (h *hold) includeWrites() {
	if h != nil && h.open {
		s := h.replica.service
		h.includesWrites, h.untilMs = true, s.afterTicks(s.config.MaxPause)
	}
}

// end does nothing if h is nil or has ended.
func (h *hold) end() {
	if h == nil || !h.open {
		return
	}
	r, now := h.replica, h.replica.service.config.Elapsed()
	h.open, h.untilMs = false, min(now, h.untilMs+uint64(r.service.config.TickEvery.Milliseconds()))
	r.service.metrics.holds.Observe(float64(now-h.beganMs) / 1000)
	r.openHolds = without(r.openHolds, h)
	parked := r.parked
	r.parked = nil
	for _, p := range parked {
		r.readSnapshotHost.Submit(p)
	}
}

// RefusesPrepare reports whether a TxnPrepare writes to the ranges of a hold. It must not be parked, because its
// transaction may hold locks for which another shard's drain waits.
func (r *Replica) RefusesPrepare(c *command.Command) bool {
	return slices.ContainsFunc(r.openHolds, func(h *hold) bool { return h.ranges.areWrittenBy(c) })
}

// Parks reports whether a hold has taken the proposal. It passes that to ReadSnapshotHost.Submit when a hold ends. The
// shard's limit on unanswered requests bounds the parked ones.
func (r *Replica) Parks(p *fsm.Proposal) bool {
	for _, h := range r.openHolds {
		if h.includesWrites && h.ranges.areWrittenBy(&p.Command) {
			r.parked = append(r.parked, p)
			return true
		}
	}
	return false
}

// ranges are the keys of a snapshot.
type ranges []*kvpb.SnapshotRange

func (rs ranges) contain(key []byte) bool {
	return slices.ContainsFunc(rs, func(r *kvpb.SnapshotRange) bool { return keyspace.Between(r.Start, r.End).Contains(key) })
}

func (rs ranges) overlap(start, end []byte) bool {
	return slices.ContainsFunc(rs, func(r *kvpb.SnapshotRange) bool {
		return keyspace.Between(r.Start, r.End).Overlaps(keyspace.Between(start, end))
	})
}

// areWrittenBy knows only one key of a transaction in pieces. A write that it misses makes the attempt fail.
func (rs ranges) areWrittenBy(c *command.Command) bool {
	if c.Kind == command.DeleteRange {
		return rs.overlap(c.Key, c.Value)
	}
	if c.Kind == command.TxnPiece {
		return rs.contain(c.Key)
	}
	for key, changes := range c.Accesses() {
		if changes && rs.contain(key) {
			return true
		}
	}
	return false
}
