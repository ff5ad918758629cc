package shard

// Durable reports that the applied state up to index survives a power failure.
func (r *Replica) Durable(index uint64) { r.durable = max(r.durable, index) }

// Compact drops the oldest entries until the log fits the byte limit given in keep. It retains entries that are not
// durably applied (R28) or that a snapshot in transit has reserved (R26).
func (r *Replica) Compact(keep int) { r.spill.compactTo(keep, r.expendable()) }

// CompactUnreserved is like Compact, but also drops the entries that a snapshot in transit has reserved.
func (r *Replica) CompactUnreserved(keep int) { r.spill.compactTo(keep, r.durable) }

// Shed is like Compact, but drops no entry after the given index. It reports true if the log is still over the byte
// limit, and syncing the state would let it drop more entries.
func (r *Replica) Shed(keep int, index uint64) (perishable bool) {
	r.spill.compactTo(keep, min(index, r.expendable()))
	return r.log.Bytes() > keep && r.expendable() == r.durable && r.durable < min(index, r.applied)
}

// expendable is the index up to which only a lagging follower could need entries.
func (r *Replica) expendable() uint64 {
	if !r.ReservesLog() {
		return r.durable
	}
	return min(r.durable, r.sending.reserved())
}
