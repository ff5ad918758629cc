package work

import (
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	ann = Tenant{Namespace: 1, User: 1}
	bob = Tenant{Namespace: 1, User: 2}
	cat = Tenant{Namespace: 2}
)

// serve pops n items, whose values are their costs, and returns the work that each tenant has had.
func serve(q *Queue[Units], n int) map[Tenant]Units {
	had := map[Tenant]Units{}
	for range n {
		cost, tenant, _ := q.Pop(nil)
		q.Charge(tenant, cost)
		had[tenant] += cost
	}
	return had
}

func fill(q *Queue[Units], t Tenant, n int, cost Units) {
	for range n {
		q.Push(t, cost)
	}
}

func TestNamespacesShareEquallyAndSoDoTheirUsers(t *testing.T) {
	var q Queue[Units]
	fill(&q, ann, 1000, 100)
	fill(&q, bob, 10000, 1)
	fill(&q, cat, 10000, 10)
	had := serve(&q, 6050)
	for tenant, want := range map[Tenant]Units{ann: 5000, bob: 5000, cat: 10000} {
		if got := had[tenant]; got < want-100 || got > want+100 {
			t.Errorf("%v has had %d units, want about %d", tenant, got, want)
		}
	}
}

func TestAQuietTenantGoesNext(t *testing.T) {
	var q Queue[Units]
	fill(&q, ann, 100, Millisecond)
	serve(&q, 10)
	for _, quiet := range []Tenant{bob, cat} {
		q.Push(quiet, Request)
		if had := serve(&q, 1); had[quiet] != Request {
			t.Errorf("%v waits behind %v", quiet, had)
		}
		serve(&q, 1)
	}
	if got := q.Heaviest(); got != ann {
		t.Errorf("the heaviest tenant is %v, want %v", got, ann)
	}
}

func TestAnIdleTenantSavesNothingUp(t *testing.T) {
	var q Queue[Units]
	fill(&q, cat, 1, 1)
	fill(&q, ann, 1100, 1)
	serve(&q, 1000)
	fill(&q, cat, 100, 1)
	if had := serve(&q, 100); had[ann] < 49 {
		t.Errorf("after its time alone, a tenant gets %d of 100 turns", had[ann])
	}
}

func TestPopPassesOverRefusedTenantsAndKeepsTheOrder(t *testing.T) {
	var q Queue[int]
	for i, tenant := range []Tenant{ann, bob, ann, cat, bob, ann} {
		q.Push(tenant, i)
	}
	q.Remove(func(i int) bool { return i == 2 || i == 3 })
	drain := func(mayStart func(Tenant, int) bool) (items []int) {
		for item, _, ok := q.Pop(mayStart); ok; item, _, ok = q.Pop(mayStart) {
			items = append(items, item)
		}
		return items
	}
	if got := drain(func(t Tenant, _ int) bool { return t != ann }); !slices.Equal(got, []int{1, 4}) {
		t.Errorf("got %v while one tenant was refused, want [1 4]", got)
	}
	if q.Len() != 2 || q.Waiting(ann) != 2 || q.Waiting(cat) != 0 {
		t.Errorf("%d items wait, %d of the refused tenant; want 2 and 2", q.Len(), q.Waiting(ann))
	}
	if got := drain(nil); !slices.Equal(got, []int{0, 5}) {
		t.Errorf("got %v, want [0 5]", got)
	}
}

func TestPopFindsTheLeastChargedAmongManyAndAsksFew(t *testing.T) {
	const tenants, refused = 1000, 5
	var q Queue[Units]
	random, used := rand.New(rand.NewPCG(1, 2)), make([]Units, tenants)
	charge := func(t Tenant, amount Units) {
		q.Charge(t, amount)
		used[t.Namespace] += amount
	}
	for id := range uint32(tenants) {
		fill(&q, Tenant{Namespace: id}, 50, 0)
	}
	for id := range uint32(tenants) {
		charge(Tenant{Namespace: id}, Units(tenants-id))
	}
	for step := range 3000 {
		asked := 0
		_, tenant, _ := q.Pop(func(t Tenant, _ Units) bool {
			asked++
			return t.Namespace >= refused
		})
		if least := slices.Min(used[refused:]); tenant.Namespace < refused || used[tenant.Namespace] != least || asked > 2*refused+1 {
			t.Fatalf("step %d: %v goes next with %d units, after %d questions; the least is %d", step, tenant, used[tenant.Namespace], asked, least)
		}
		charge(tenant, Units(random.IntN(1000)))
		charge(Tenant{Namespace: random.Uint32N(tenants)}, -Units(random.IntN(100)))
	}
}

func TestEquallyChargedTenantsTakeTurns(t *testing.T) {
	var q Queue[Units]
	for id := range uint32(10) {
		fill(&q, Tenant{Namespace: id}, 3, 0)
	}
	for turn := range uint32(30) {
		if _, tenant, _ := q.Pop(nil); tenant.Namespace != turn%10 {
			t.Fatalf("%v has turn %d", tenant, turn)
		}
	}
}

func TestIdleTenantsAreForgotten(t *testing.T) {
	var q Queue[Units]
	for id := range uint32(10 * maxDebtors) {
		q.Push(Tenant{Namespace: id}, Request)
		serve(&q, 1)
	}
	if n := len(q.namespaces.byID); n > 2*maxDebtors {
		t.Errorf("the queue remembers %d namespaces", n)
	}
}

func TestALoneTenantAllocatesNothing(t *testing.T) {
	var q Queue[Units]
	allocations := testing.AllocsPerRun(100, func() {
		q.Push(ann, Request)
		cost, tenant, _ := q.Pop(nil)
		q.Charge(tenant, cost)
	})
	if allocations > 0 {
		t.Errorf("%v allocations for each item", allocations)
	}
}

func TestTheHeaviestTenantFollowsChargesRefundsAndSweeps(t *testing.T) {
	var q Queue[Units]
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 20_000 {
		tenant := Tenant{Namespace: random.Uint32N(uint32(2 + step/50))}
		switch random.IntN(4) {
		case 0:
			q.Push(tenant, Request)
			serve(&q, 1)
		case 1:
			q.Charge(q.Heaviest(), -Request)
		default:
			q.Charge(tenant, Units(random.IntN(2))*Request)
		}
		most := q.namespaces.byID[q.Heaviest().Namespace]
		for _, other := range q.namespaces.byID {
			if other.used > most.used || (other.used == most.used && other.id < most.id) {
				t.Fatalf("step %d: the heaviest is %d with %d units, but %d has %d", step, most.id, most.used, other.id, other.used)
			}
		}
	}
}

// BenchmarkHeaviestOfManyTenants is the step of a read that has waited, in a store that has seen 1,000 tenants.
func BenchmarkHeaviestOfManyTenants(b *testing.B) {
	var q Queue[Units]
	for id := range uint32(1000) {
		q.Charge(Tenant{Namespace: id}, Request)
	}
	for b.Loop() {
		q.Push(ann, Request)
		cost, tenant, _ := q.Pop(nil)
		q.Heaviest()
		q.Charge(tenant, cost)
	}
}

func BenchmarkPopAmongManyWaitingTenants(b *testing.B) {
	var q Queue[Units]
	for id := range uint32(1000) {
		q.Push(Tenant{Namespace: id}, Request)
	}
	for b.Loop() {
		cost, tenant, _ := q.Pop(nil)
		q.Charge(tenant, cost)
		q.Push(tenant, cost)
	}
}
