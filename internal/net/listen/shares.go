package listen

import (
	"container/list"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
)

// Shares bounds the connections of a port, and keeps one tenant (the clients of one namespace) from taking them all.
// It is safe for concurrent use.
//
// A connection gets a Slot when it is accepted. Once its tenant is known, Slot.Claim counts the slot towards that
// tenant's share:
//
//   - A few slots are reserved for administrators. When those are taken, an administrator's connection counts towards
//     its tenant's share.
//   - A tenant may take seven eighths of the slots that other tenants do not hold. If no other tenant may connect, it
//     may take them all. This rule needs no list of tenants, and never closes a connection.
//   - Connections that have not logged in reduce no tenant's share. If MayEvict allows it, a full port closes the
//     oldest of them to admit a new connection.
//   - After a call of Join, connections also count against the process's memory limit. A tenant may then take only
//     seven eighths of the available memory.
type Shares struct {
	// Max is the connection limit. None of the exported fields may change once the Shares is in use.
	Max int
	// Flag is the name of the flag that sets Max, for error messages.
	Flag string
	// MayEvict reports whether a full port may make room by closing a connection that has not logged in. Such
	// eviction keeps clients without credentials from filling the port. Allow it whenever clients are expected to log
	// in. If MayEvict is nil, no connection is evicted.
	MayEvict func() bool
	// OnEvict is called for each evicted connection. It is required if MayEvict is set.
	OnEvict func()

	account *budget.Account // the port's part of the process's memory limit; nil if no such limit applies

	mu   sync.Mutex
	open atomic.Int64 // the number of open connections; atomic because budget.Ceiling reads it without the mutex
	// unclaimed holds the *Slot of each connection whose client has not been identified yet, oldest first.
	unclaimed list.List
	// held counts the connections of each claimant. A claimant without connections has no entry.
	held      map[claimant]int
	ofTenants int // ofTenants is the total number of connections that count towards the shares of tenants (namespaces).
}

// claimant identifies a group of clients whose connections are counted together. The group is either a tenant, or all
// administrators, or all other routers.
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

// Tenant describes the client of a connection. The clients of one namespace have the same ID, and their connections
// are counted together.
type Tenant struct {
	ID            uint64
	Administrator bool
	// HasNeighbours is true if clients of other namespaces may connect to the port. This namespace must then leave
	// room for them in the connection limit, even while no such client is connected.
	HasNeighbours bool
}

// Slot represents one connection that counts towards the limit of a port.
type Slot struct {
	shares  *Shares
	conn    io.Closer
	opened  time.Time
	claimed atomic.Bool

	// Guarded by shares.mu. waiting is this connection's entry in Shares.unclaimed.
	waiting *list.Element
	// claimant is the group that this connection is counted for. The field is valid while Claimed returns true.
	claimant claimant
	// tenant is the ID of the client's namespace. Unlike claimant.tenant, it is set even if the connection uses a
	// slot that is reserved for administrators. It is valid while Claimed returns true.
	tenant   uint64
	released bool
}

// Join makes the port's connections count against the process's memory limit, through the given account. Call it
// before the first connection arrives. A nil account means no memory limit.
func (s *Shares) Join(a *budget.Account) *Shares {
	a.Track(&s.open, int64(s.Max))
	s.account = a
	return s
}

// Explain returns a note to append to an error message. The note says that a memory shortage has lowered the
// connection limit. If the limit is not lowered, the note is empty.
func (s *Shares) Explain() string { return s.account.Explain() }

// Admit counts a new connection against the port's limit, and returns its Slot. If the port is full, Admit tries to
// close an older connection that has not logged in. If it cannot make room that way, it returns nil.
//
// conn.Close must not block, because a later Admit may call it.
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

// Open returns the number of open connections.
func (s *Shares) Open() int { return int(s.open.Load()) }

// Shares returns the connection limiter of the port that admitted this connection.
func (t *Slot) Shares() *Shares { return t.shares }

// Claimed reports whether the connection has been assigned to a tenant, or recognized as coming from another router.
func (t *Slot) Claimed() bool { return t.claimed.Load() }

// Released reports whether the connection has been closed or evicted.
func (t *Slot) Released() bool {
	t.shares.mu.Lock()
	defer t.shares.mu.Unlock()
	return t.released
}

// Claim assigns the connection to a tenant. Each tenant may use only a share of the port's connections. If that share
// is used up, Claim leaves the connection unassigned and returns false. The result "held" then says how many
// connections the tenant has. Claiming a connection again for the same tenant always succeeds.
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
	case keeps || (s.held[own] < s.share(tenant) && s.sparesMemory(own)):
		s.claim(t, own)
	default:
		return s.held[own], false
	}
	t.tenant = tenant.ID
	return 0, true
}

// ClaimForRouter marks the connection as coming from another router, so that a full port never closes it to make
// room. The slot may be nil.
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

// sparesMemory reports whether a tenant can get one more connection and still leave enough memory for the connections
// of other tenants.
func (s *Shares) sparesMemory(tenant claimant) bool {
	claimed := int64(s.Open() - s.unclaimed.Len())
	return s.account.Allows(claimed + 1 + budget.Spare(int64(s.held[tenant]+1)))
}

// evict makes room on a full port. It picks the oldest connection that has not logged in, frees its slot, and returns
// the slot. It returns nil if eviction is off, or if every such connection is younger than loginTime.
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
	t.opened = time.Now() // Treat the connection as newly opened, so that s.unclaimed stays sorted by opening time.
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
