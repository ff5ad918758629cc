package budget

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// Shared is a budget for resources that clients can hold for a long time. It keeps any one user, called an owner,
// from taking the whole budget. It is safe for concurrent use.
//
// An owner's share is seven eighths of what the other owners leave. This rule needs no list of owners, and gives a
// sole owner most of the budget. The owner "" stands for a cluster without users, and has no limit but Max.
//
// A cache evicts instead of refusing: it calls ForceAcquire, and then evicts entries of the owner that Largest
// returns.
type Shared struct {
	Max int64 // the limit, which must not change once the budget is in use

	account *Account // nil unless the budget has joined a Ceiling

	mu   sync.Mutex
	used atomic.Int64     // the units of all owners; atomic because the Ceiling reads it without the mutex
	held map[string]int64 // units by owner; an owner that holds none has no entry
}

// Join puts the budget under a ceiling, as Budget.Join does.
func (s *Shared) Join(a *Account) *Shared {
	a.Track(&s.used, s.Max)
	s.account = a
	return s
}

// TryAcquire counts n units if they fit the owner's share; zero units always fit.
func (s *Shared) TryAcquire(owner string, n int) bool {
	if n == 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	held, room := s.held[owner]+int64(n), s.Used()+int64(n)
	if owner != "" {
		room += Spare(held)
	}
	if held > s.share(owner, s.Max) || !s.account.Allows(room) {
		return false
	}
	s.add(owner, n)
	return true
}

// ForceAcquire counts n units, even above the owner's share.
func (s *Shared) ForceAcquire(owner string, n int) {
	if n == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(owner, n)
}

// Release returns n units that the owner has acquired.
func (s *Shared) Release(owner string, n int) { s.ForceAcquire(owner, -n) }

// Used returns the units of all owners.
func (s *Shared) Used() int64 { return s.used.Load() }

// Largest returns the owner that holds the most.
func (s *Shared) Largest() (owner string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var most int64
	for o, held := range s.held {
		if held > most {
			owner, most = o, held
		}
	}
	return owner
}

// Explain returns a remark on the owner's share and on the ceiling, to append to the text of a refusal. The remark
// starts with a space, or is empty.
func (s *Shared) Explain(owner, unit string) string {
	if owner == "" {
		return s.account.Explain()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.held[owner]
	share := max(held, s.share(owner, s.account.Limit(s.Max)))
	return s.account.Explain() + fmt.Sprintf(" (the share of user %s is %d %s, and it holds %d)", owner, share, unit, held)
}

// The methods below need s.mu.

func (s *Shared) share(owner string, limit int64) int64 {
	room := limit - (s.Used() - s.held[owner])
	if owner == "" {
		return room
	}
	return room - room/sparedPart
}

func (s *Shared) add(owner string, n int) {
	if s.held == nil {
		s.held = map[string]int64{}
	}
	s.used.Add(int64(n))
	s.held[owner] += int64(n)
	if s.held[owner] == 0 {
		delete(s.held, owner)
	}
}
