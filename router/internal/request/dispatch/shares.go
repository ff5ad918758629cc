package dispatch

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/request"
)

// shares keeps one tenant's overload from refusing the requests of others, on every protocol (R101).
//
// A lone tenant may use each of the router's limits in full. A request that a limit would refuse takes a slot of a
// reserve instead, if other tenants have requests in flight, and its own has fewer than half of the reserve's free
// slots. Greedy tenants thus never empty the reserve, however many there are, and the rule needs no list of tenants.
//
// It is safe for concurrent use.
type shares struct {
	reserve budget.Budget
	// inFlight counts the admitted requests by a hash of their tenant. Tenants with the same hash count as one.
	inFlight [tenantCounters]atomic.Int32
}

func (s *shares) of(t work.Tenant) *atomic.Int32 {
	return &s.inFlight[(t.Namespace+31*t.User)%tenantCounters]
}

// findTenant takes the namespace from a key, because the router sends the commits of scripts under its own identity.
func (f *flight) findTenant() {
	f.tenant = work.TenantOf(request.SampleKey(f.req), f.userSum)
}

// takeShare makes a flight urgent, if the overload is not its tenant's.
func (f *flight) takeShare() bool {
	a := &f.dispatcher.admission
	own, reserve := int64(a.shares.of(f.tenant).Load()), &a.shares.reserve
	if f.urgent || own >= a.requests.Used() || 2*own >= reserve.Max-reserve.Used() || !reserve.TryAcquire(1) {
		return false
	}
	f.urgent, f.reserved = true, reserve
	return true
}

// admitInShare admits a flight that the limits on requests and bytes in flight have refused. Only a small request may
// exceed the limit on bytes.
func (f *flight) admitInShare() bool {
	a := &f.dispatcher.admission
	if !f.takeShare() {
		return false
	}
	if f.memory <= maxShareBytes {
		a.force(f.memory)
		return true
	}
	if !a.acquireBytes(f.memory, f.isLargeWrite()) {
		return false
	}
	a.requests.ForceAcquire(1)
	return true
}
