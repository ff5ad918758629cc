package shard

// KeepLease is called for reads that are served without passing through the replica. Like the method Read, it keeps
// the group awake, and requests a renewal once half of the lease has passed. It returns the lease and the leader's
// term. The lease may not be valid yet, and is nil if the replica cannot have a lease.
func (r *Replica) KeepLease() (lease *Lease, term uint64) {
	l := &r.lease
	if !l.current.InUse() {
		return nil, 0
	}
	r.Wake()
	l.renew = !l.current.Holds(l.now() + l.length/2)
	return l.current, r.leaderTerm
}

// Granted reports whether the lease has begun and was not revoked, even if it has expired since. If so, the leader
// has applied all writes of earlier terms.
func (l *Lease) Granted() bool { return l.Holds(0) }
