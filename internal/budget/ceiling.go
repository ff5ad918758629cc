package budget

import (
	"sync"
	"sync/atomic"
)

// Ceiling bounds the sum of budgets whose own limits add up to more than the memory. It is safe for
// concurrent use.
//
// Each budget has an Account, and may fill up to that account's grant. The grants together fit the ceiling:
//
//  1. A grant begins at the account's reserve and never falls below it, so no budget can starve another.
//  2. A budget that needs more has its grant raised, if the ceiling has room.
//  3. Only when the room runs out does the ceiling take back what the budgets no longer use. So under a
//     steady load a charge only reads its grant, and a release does not involve the ceiling at all.
//
// The ceiling never waits for memory, and takes no other lock while it holds its own. To a caller its denial
// looks like a full budget, so it adds no wait between budgets that could deadlock.
//
// A charge can exceed its grant if it is forced, or if it races with step 3. It then counts in full
// against the next raise of any grant.
type Ceiling struct {
	maxBytes int64
	accounts []*Account // constant once a budget is in use
	frozen   atomic.Bool

	mu sync.Mutex // orders the changes of grants
}

// NewCeiling returns a ceiling without accounts.
func NewCeiling(maxBytes int64) *Ceiling { return &Ceiling{maxBytes: maxBytes} }

// Open adds an account for a budget in which one unit stands for unitBytes bytes. The account uses none of the
// ceiling's memory until the budget joins it.
func (c *Ceiling) Open(name string, reserveBytes, unitBytes int64) *Account {
	a := &Account{ceiling: c, name: name, unitBytes: unitBytes, reserve: max(1, reserveBytes/unitBytes)}
	c.accounts = append(c.accounts, a)
	return a
}

// MaxBytes returns the size of the ceiling.
func (c *Ceiling) MaxBytes() int64 { return c.maxBytes }

// Accounts returns the accounts that a budget has joined.
func (c *Ceiling) Accounts() (joined []*Account) {
	for _, a := range c.accounts {
		if a.used != nil {
			joined = append(joined, a)
		}
	}
	return joined
}

// SetFrozen freezes or thaws the ceiling. A frozen ceiling grants no more memory to its budgets, and takes back the
// granted memory that they do not use. Freeze it while the process holds more memory than its budgets have
// counted.
func (c *Ceiling) SetFrozen(frozen bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frozen.Store(frozen)
	if frozen {
		c.reclaim()
	}
}

// Frozen returns what SetFrozen has set.
func (c *Ceiling) Frozen() bool { return c.frozen.Load() }

// FreeBytes returns by how many bytes the budgets under the ceiling can still grow in total. Their guaranteed
// reserves do not count as free.
func (c *Ceiling) FreeBytes() int64 {
	if c.Frozen() {
		return 0
	}
	return max(0, c.maxBytes-c.sum((*Account).needed))
}

// raise tries to raise an account's grant to the given number of units. If the ceiling is exhausted, raise first
// takes back the granted memory that the budgets do not use.
func (c *Ceiling) raise(a *Account, units int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if units <= a.grant.Load() {
		return true
	}
	if c.Frozen() {
		return false
	}
	if !c.fits(a, units) {
		c.reclaim()
		if !c.fits(a, units) {
			return false
		}
	}
	a.grant.Store(units)
	return true
}

func (c *Ceiling) fits(raised *Account, units int64) bool {
	return c.maxBytes >= c.sum(func(a *Account) int64 {
		if a == raised {
			return units
		}
		return max(a.grant.Load(), a.used.Load())
	})
}

func (c *Ceiling) reclaim() {
	for _, a := range c.accounts {
		if a.used != nil {
			a.grant.Store(min(a.grant.Load(), a.needed()))
		}
	}
}

func (c *Ceiling) sum(units func(*Account) int64) (bytes int64) {
	for _, a := range c.accounts {
		if a.used != nil {
			bytes += units(a) * a.unitBytes
		}
	}
	return bytes
}
