package budget

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// Shared limits a resource that clients can hold for a long time, and keeps any one user (owner) from taking all of
// it. It is safe for concurrent use.
//
// An owner may take seven eighths of what other owners do not hold. For example, if Max is 100 and others hold 20, it
// may take 70. This rule needs no list of owners. In a cluster without users, the owner is "" and may take
// everything.
//
// A cache can use a Shared too. It adds each entry with ForceAcquire, and calls Largest to learn whose entries to
// evict.
type Shared struct {
	Max int64 // the limit, which must not change once the budget is in use

	// account is this budget's part of a memory limit that several budgets share. It is nil if no such limit applies.
	account *Account

	mu sync.Mutex
	// used is the total that all users hold. It is atomic because the Ceiling reads it without the mutex.
	used atomic.Int64
	held map[string]int64 // how many units each user holds; a user that holds none has no entry
}

// Join makes the budget count against a memory limit that it shares with other budgets. See Budget.Join.
func (s *Shared) Join(a *Account) *Shared {
	a.Track(&s.used, s.Max)
	s.account = a
	return s
}

// TryAcquire acquires n units for the given user, if they fit into that user's share of the budget. Zero units always
// fit.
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

// ForceAcquire acquires n units for the given user, even if that exceeds the user's share of the budget.
func (s *Shared) ForceAcquire(owner string, n int) {
	if n == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(owner, n)
}

// Release gives n units back to the budget.
func (s *Shared) Release(owner string, n int) { s.ForceAcquire(owner, -n) }

// Used returns how many units all users hold together.
func (s *Shared) Used() int64 { return s.used.Load() }

// Largest returns the user that holds the largest part of the budget.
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

// Explain returns a note to append to the error message of a refused request. Unless the owner is "", the note states
// that user's share of the budget. It also says if a memory shortage has lowered the budget's limit. A note that is
// not empty starts with a space.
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
