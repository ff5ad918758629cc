package budget

import "sync/atomic"

// Share counts what one tenant holds of one [Budget], which other tenants use too, or callers without a Share. A tenant
// may take three quarters of what the others do not hold. That leaves room for [Budget.TryAcquireSparing], which [Shared]
// would not. The zero value holds nothing. A Share is safe for concurrent use.
type Share struct{ held atomic.Int64 }

// Held returns the bytes that the tenant has acquired and not yet released.
func (s *Share) Held() int64 { return s.held.Load() }

// TryAcquireFor acquires n bytes if they fit into a tenant's share. Zero bytes always fit.
func (b *Budget) TryAcquireFor(s *Share, n int) bool {
	if n == 0 {
		return true
	}
	spare := (s.Held() + int64(n)) / (neighbourPart - 1)
	for used := b.Used(); used+int64(n)+spare <= b.Max && b.account.Allows(used+int64(n)+spare); used = b.Used() {
		if b.used.CompareAndSwap(used, used+int64(n)) {
			s.held.Add(int64(n))
			return true
		}
	}
	return false
}

// ForceAcquireFor is [Budget.ForceAcquire] for a tenant.
func (b *Budget) ForceAcquireFor(s *Share, n int) {
	if n != 0 {
		s.held.Add(int64(n))
		b.used.Add(int64(n))
	}
}

// ReleaseFor gives a tenant's bytes back. If n is zero, b and s may be nil.
func (b *Budget) ReleaseFor(s *Share, n int) { b.ForceAcquireFor(s, -n) }

// LargestShare returns what a tenant can acquire if the budget is otherwise unused.
func (b *Budget) LargestShare() int { return int(b.Max - b.Max/neighbourPart) }
