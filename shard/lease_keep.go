package shard

// KeepLease keeps the leader's read lease alive: it stops the group from quiescing, and requests a renewal once half
// of the lease has passed. The store calls KeepLease while it serves reads directly under the lease, bypassing
// Replica.Read.
//
// The results are the lease and the leader's term. The lease may not be valid yet, and is nil if the replica cannot
// have one.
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
