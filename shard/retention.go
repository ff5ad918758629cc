package shard

// Durable tells the replica that its applied state up to the given index now survives a power failure.
func (r *Replica) Durable(index uint64) { r.durable = max(r.durable, index) }

// Compact drops the oldest entries until the log fits into "keep" bytes. It retains entries that are not durably
// applied (R28). It also retains those that are reserved for a follower to catch up after a snapshot (R26).
func (r *Replica) Compact(keep int) { r.spill.compactTo(keep, r.expendable()) }

// CompactUnreserved drops the oldest entries until the log fits into "keep" bytes, but retains those that are not
// durably applied. Unlike Compact, it may drop the entries that are reserved for a follower to catch up after a
// snapshot.
func (r *Replica) CompactUnreserved(keep int) { r.spill.compactTo(keep, r.durable) }

// Shed drops old log entries from memory until the log fits into "keep" bytes. It drops only entries up to the given
// index that are applied and synced. The result "perishable" is true if the log is still too large, but could shrink
// further after a sync.
func (r *Replica) Shed(keep int, index uint64) (perishable bool) {
	r.spill.compactTo(keep, min(index, r.expendable()))
	return r.log.Bytes() > keep && r.expendable() == r.durable && r.durable < min(index, r.applied)
}

// expendable returns the index up to which log entries may be dropped from memory. An entry must stay until it is
// applied and synced. If a follower is getting a snapshot, the entries after the snapshot must stay too, unless they
// can be spilled.
func (r *Replica) expendable() uint64 {
	if !r.ReservesLog() {
		return r.durable
	}
	return min(r.durable, r.sending.reserved())
}
