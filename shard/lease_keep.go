package shard

// KeepLease is called for reads that are served without passing through the replica. Like a Read, it keeps the
// group awake, and has the lease renewed once half of it has passed. It returns the lease, which may not hold
// yet, and its term. The lease is nil if the replica can have none.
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
