package listen_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

type fakeConn struct{ closed bool }

func (c *fakeConn) Close() error {
	c.closed = true
	return nil
}

// fill connects a tenant until it is refused.
func fill(s *listen.Shares, tenant listen.Tenant) (slots []*listen.Slot) {
	for {
		slot := s.Admit(&fakeConn{})
		if slot == nil {
			return slots
		}
		if _, ok := slot.Claim(tenant); !ok {
			slot.Release()
			return slots
		}
		slots = append(slots, slot)
	}
}

func TestTenantsLeaveRoomForEachOtherAndForAdministrators(t *testing.T) {
	administrator := listen.Tenant{Administrator: true}
	for name, test := range map[string]struct {
		tenants []listen.Tenant
		want    []int
	}{
		"one application":             {[]listen.Tenant{{ID: 1}, administrator}, []int{1016, 8}},
		"it logs in as administrator": {[]listen.Tenant{administrator}, []int{1024}},
		"neighbours":                  {[]listen.Tenant{{ID: 1, HasNeighbours: true}, {ID: 2}, {ID: 3}, administrator}, []int{889, 112, 14, 9}},
	} {
		s := &listen.Shares{Max: 1024}
		for range 2 { // released slots are free again
			var all []*listen.Slot
			for i, tenant := range test.tenants {
				slots := fill(s, tenant)
				if len(slots) != test.want[i] {
					t.Errorf("%s: %+v has %d connections, want %d", name, tenant, len(slots), test.want[i])
				}
				all = append(all, slots...)
			}
			for _, slot := range all {
				slot.Release()
				slot.Release()
			}
		}
	}
}

func TestASlotMovesOnlyToATenantWithRoom(t *testing.T) {
	s := &listen.Shares{Max: 64}
	full := listen.Tenant{ID: 1, HasNeighbours: true}
	kept := fill(s, full)[0]
	slot := s.Admit(&fakeConn{})
	slot.Claim(listen.Tenant{ID: 2})
	if _, ok := kept.Claim(full); !ok {
		t.Error("a tenant has lost a slot")
	}
	if held, ok := slot.Claim(full); ok || held != 55 || slot.Claimed() {
		t.Errorf("the claim gives %d and %t", held, ok)
	}
}

func TestAFullPortEvictsOnlyOldUnclaimedConnections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var mayEvict bool
		var evictions int
		s := &listen.Shares{Max: 3, MayEvict: func() bool { return mayEvict }, OnEvict: func() { evictions++ }}
		var client, router, silent fakeConn
		s.Admit(&client).Claim(listen.Tenant{})
		s.Admit(&router).ClaimForRouter()
		victim := s.Admit(&silent)
		<-time.After(time.Minute)
		if s.Admit(&fakeConn{}) != nil {
			t.Fatal("a port without tenants has evicted a connection")
		}
		mayEvict = true
		if s.Admit(&fakeConn{}) == nil || !silent.closed || client.closed || router.closed || evictions != 1 {
			t.Fatalf("closed: %v, %v, %v", client, router, silent)
		}
		if _, ok := victim.Claim(listen.Tenant{}); ok {
			t.Error("an evicted connection has claimed a slot")
		}
		victim.Release()
		if s.Admit(&fakeConn{}) != nil {
			t.Error("a connection was evicted before it could log in")
		}
	})
}

func TestATenantLeavesRoomUnderAMemoryCeiling(t *testing.T) {
	s := (&listen.Shares{Max: 1024}).Join(budget.NewCeiling(80).Open("", 0, 1))
	first, administrators := fill(s, listen.Tenant{ID: 1}), fill(s, listen.Tenant{Administrator: true})
	if len(first) != 70 || len(administrators) != 10 || s.Admit(&fakeConn{}) != nil {
		t.Errorf("%d and %d connections fit, and %d are open", len(first), len(administrators), s.Open())
	}
}
