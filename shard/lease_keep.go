package shard

// KeepLease keeps the read lease alive while the store serves reads without calling Replica.Read. It stops the group
// from quiescing, and requests a renewal if less than half of the lease's time is left.
//
// KeepLease returns the lease and the leader's term. The caller must still check that the lease is valid. The lease
// is nil if this replica cannot have one.
func (r *Replica) KeepLease() (lease *Lease, term uint64) {
	l := &r.lease
	if !l.current.InUse() {
		return nil, 0
	}
	r.Wake()
	l.renew = !l.current.Holds(l.now() + l.length/2)
	return l.current, r.leaderTerm
}

// Granted reports whether the lease has begun and was not revoked, even if it has expired since. It is false while
// leases are switched off. A true result proves that the leader has applied all writes of earlier terms, because no
// lease begins before that.
func (l *Lease) Granted() bool { return l.Holds(0) }
