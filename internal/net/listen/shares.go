package listen

import (
	"container/list"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
)

// Shares bounds the connections of a port, and keeps one tenant from taking them all. It is safe for concurrent use.
//
// A connection gets a Slot when it is accepted. Once its tenant is known, Slot.Claim counts the slot towards that
// tenant's share:
//
//   - A few slots are reserved for administrators. Their further connections count for their tenant.
//   - If no other tenant may connect, a tenant may take all remaining slots. Otherwise it gets seven eighths of what
//     the other tenants leave. This rule needs no list of tenants, and never takes a connection away.
//   - Unclaimed slots reduce no tenant's share. Instead, a full port closes the oldest unclaimed connection to admit
//     a new one.
//   - Under a memory ceiling, a port is also full when the ceiling grants it no more memory. A tenant must leave an
//     eighth of that memory to the other tenants too.
type Shares struct {
	// Max is the connection limit. Neither Max nor the next three fields may change.
	Max int
	// Flag is the name of the flag that sets Max, for error messages.
	Flag string
	// MayEvict reports whether a full port may close connections whose tenant is still unknown. It should return true
	// if clients are expected to identify themselves. Nil means false.
	MayEvict func() bool
	// OnEvict is called for each evicted connection. It is required if MayEvict is set.
	OnEvict func()

	account *budget.Account // nil unless the port is under a memory ceiling

	mu        sync.Mutex
	open      atomic.Int64     // the number of open connections; atomic because the memory ceiling reads it without the mutex
	unclaimed list.List        // holds the *Slot of each connection that counts for no tenant or router, oldest first
	held      map[claimant]int // the number of slots of each claimant that has any
	ofTenants int              // the number of slots that all tenants hold together
}

// claimant identifies the party against whose share a claimed slot counts.
type claimant struct {
	kind   claimantKind
	tenant uint64
}

type claimantKind uint8

const (
	heldByTenant claimantKind = iota
	heldByAdministrators
	heldByRouters
)

// Tenant describes the client of a connection.
type Tenant struct {
	ID            uint64
	Administrator bool
	// HasNeighbours says that other tenants may connect, even if none is connected now.
	HasNeighbours bool
}

// Slot represents one connection that counts towards the limit of a port.
type Slot struct {
	shares  *Shares
	conn    io.Closer
	opened  time.Time
	claimed atomic.Bool

	// Guarded by shares.mu.
	waiting  *list.Element // the slot's element in the list Shares.unclaimed
	claimant claimant      // whose share the slot counts against; valid while the slot is claimed
	tenant   uint64        // the client's tenant, even for an administrator; valid while the slot is claimed
	released bool
}

// Join puts the port's connections under a memory ceiling. Call it before the first connection arrives. The account
// may be nil.
func (s *Shares) Join(a *budget.Account) *Shares {
	a.Track(&s.open, int64(s.Max))
	s.account = a
	return s
}

// Explain returns a remark for the text of a refusal if the memory ceiling has lowered the limit.
func (s *Shares) Explain() string { return s.account.Explain() }

// Admit returns the slot for a new connection, or nil if the port is full. The connection's Close method must not
// block.
func (s *Shares) Admit(conn io.Closer) *Slot {
	s.mu.Lock()
	var victim, slot *Slot
	fits := s.Open() < s.Max && s.account.Allows(s.open.Load()+1)
	if !fits {
		victim = s.evict()
	}
	if fits || victim != nil {
		slot = &Slot{shares: s, conn: conn, opened: time.Now()}
		slot.waiting = s.unclaimed.PushBack(slot)
		s.open.Add(1)
	}
	s.mu.Unlock()
	if victim != nil {
		_ = victim.conn.Close() // the connection may already be closed
		s.OnEvict()
	}
	return slot
}

// Open counts the connections.
func (s *Shares) Open() int { return int(s.open.Load()) }

// Shares returns the Shares that the slot belongs to.
func (t *Slot) Shares() *Shares { return t.shares }

// Claimed reports whether the connection has been attributed to a tenant or to another router.
func (t *Slot) Claimed() bool { return t.claimed.Load() }

// Released reports whether the connection has been closed or evicted.
func (t *Slot) Released() bool {
	t.shares.mu.Lock()
	defer t.shares.mu.Unlock()
	return t.released
}

// Claim counts the connection towards a tenant's share. If that share is used up, Claim leaves the slot unclaimed,
// and returns the tenant's number of connections and false. A slot that already counts for this tenant stays claimed.
func (t *Slot) Claim(tenant Tenant) (held int, ok bool) {
	s := t.shares
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.Claimed() && t.tenant == tenant.ID && (tenant.Administrator || t.claimant.kind != heldByAdministrators) {
		return 0, true
	}
	keeps := t.Claimed() && t.tenant == tenant.ID
	s.unclaim(t)
	own, administrators := claimant{tenant: tenant.ID}, claimant{kind: heldByAdministrators}
	switch {
	case t.released:
		return s.held[own], false
	case tenant.Administrator && s.held[administrators] < s.adminRoom():
		s.claim(t, administrators)
	case keeps || s.held[own] < s.share(tenant) && s.sparesMemory(own):
		s.claim(t, own)
	default:
		return s.held[own], false
	}
	t.tenant = tenant.ID
	return 0, true
}

// ClaimForRouter protects the connection of another router from eviction. The slot may be nil.
func (t *Slot) ClaimForRouter() {
	if t == nil || t.Claimed() {
		return
	}
	t.shares.mu.Lock()
	defer t.shares.mu.Unlock()
	if !t.released && !t.Claimed() {
		t.shares.claim(t, claimant{kind: heldByRouters})
	}
}

// Release frees the slot. It is safe to call Release more than once, or on a nil Slot.
func (t *Slot) Release() {
	if t == nil {
		return
	}
	t.shares.mu.Lock()
	defer t.shares.mu.Unlock()
	t.shares.release(t)
}

// The methods below need s.mu.

func (s *Shares) adminRoom() int { return min(s.Max/adminPart, maxAdminRoom) }

func (s *Shares) share(tenant Tenant) int {
	ofNeighbours := s.ofTenants - s.held[claimant{tenant: tenant.ID}]
	room := s.Max - s.adminRoom() - s.held[claimant{kind: heldByRouters}] - ofNeighbours
	if tenant.HasNeighbours || ofNeighbours > 0 {
		return room - room/sparedPart
	}
	return room
}

// sparesMemory reports whether the memory ceiling would still have room for other tenants if this tenant got one more
// connection.
func (s *Shares) sparesMemory(tenant claimant) bool {
	claimed := int64(s.Open() - s.unclaimed.Len())
	return s.account.Allows(claimed + 1 + budget.Spare(int64(s.held[tenant]+1)))
}

// evict releases the slot of the oldest connection that counts for no tenant, if its client has had time to log in.
func (s *Shares) evict() *Slot {
	if s.unclaimed.Len() == 0 || s.MayEvict == nil || !s.MayEvict() {
		return nil
	}
	oldest := s.unclaimed.Front().Value.(*Slot)
	if time.Since(oldest.opened) < loginTime {
		return nil
	}
	s.release(oldest)
	return oldest
}

func (s *Shares) claim(t *Slot, h claimant) {
	s.unclaimed.Remove(t.waiting)
	t.waiting, t.claimant = nil, h
	t.claimed.Store(true)
	s.count(h, 1)
}

func (s *Shares) unclaim(t *Slot) {
	if !t.Claimed() {
		return
	}
	s.count(t.claimant, -1)
	t.claimed.Store(false)
	t.opened = time.Now() // keeps the unclaimed list sorted by this time
	t.waiting = s.unclaimed.PushBack(t)
}

func (s *Shares) release(t *Slot) {
	if t.released {
		return
	}
	s.unclaim(t)
	s.unclaimed.Remove(t.waiting)
	t.waiting, t.released = nil, true
	s.open.Add(-1)
}

func (s *Shares) count(h claimant, change int) {
	if s.held == nil {
		s.held = map[claimant]int{}
	}
	s.held[h] += change
	if s.held[h] == 0 {
		delete(s.held, h)
	}
	if h.kind == heldByTenant {
		s.ofTenants += change
	}
}
