package shard

// Durable tells the replica that its applied state up to the given index now survives a power failure.
func (r *Replica) Durable(index uint64) { r.durable = max(r.durable, index) }

// Compact drops the oldest entries until the log fits into the given number of bytes. It retains entries that are not
// durably applied (R28) or that a snapshot in transit has reserved (R26).
func (r *Replica) Compact(keep int) { r.spill.compactTo(keep, r.expendable()) }

// CompactUnreserved is like Compact, but also drops the entries that a snapshot in transit has reserved.
func (r *Replica) CompactUnreserved(keep int) { r.spill.compactTo(keep, r.durable) }

// Shed is like Compact, but drops no entry after the given index. It reports true if the log is still over the byte
// limit, and more entries could be dropped after a sync of the applied state.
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
