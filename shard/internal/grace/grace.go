// Package grace decides whether a lease that has run out gets more time, because its owner may have been unable to
// renew it (E9, E11). The rule is the same for the leases of an etcd and for keys that are leases. The package has no
// state, and imports nothing of the project.
package grace

const (
	// MinMs is the shortest grace period. It lets routers find the leader, and clients connect again.
	MinMs = 10_000
	// MaxMs bounds how long a single interruption delays the end of a long lease.
	MaxMs = 60_000

	// A lease whose Reap is more than lateMs late has met an obstacle, even if the leader knows of none.
	lateMs = 2_000
	// maxExtensions ends a lease without an owner even if interruptions never stop. An extension is a committed write, so
	// an outage uses up at most two, however long it is.
	maxExtensions = 6
)

// PeriodMs returns the grace period for a TTL. It covers an owner that renews twice in a TTL, and never retries.
func PeriodMs(ttlMs uint64) uint64 { return min(max(ttlMs/2, MinMs), MaxMs) }

// Lease is a lease that has run out, as its Reap finds it.
type Lease struct {
	// LateMs is the time since the deadline.
	LateMs uint64
	// LeftMs is what the leader has found to be left of the grace period after the shard's last interruption.
	LeftMs uint64
	// Extensions counts those since the last renewal.
	Extensions uint8
}

// ExtensionMs returns the time that the lease gets, or zero if it ends. Changing the result needs a new feature level.
func (l Lease) ExtensionMs() uint64 {
	switch {
	case l.Extensions >= maxExtensions:
		return 0
	case l.Extensions == 0 && l.LateMs > lateMs:
		return max(l.LeftMs, MinMs)
	}
	return l.LeftMs
}
