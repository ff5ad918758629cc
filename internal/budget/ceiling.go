package budget

import (
	"sync"
	"sync/atomic"
)

// Ceiling is a memory limit that several budgets share. Each budget limits the memory for one purpose, but these
// limits add up to more than the process has. A Ceiling is safe for concurrent use.
//
// Each budget has an Account. The account's grant is the amount that the budget may hold at the moment. The sum of
// all grants stays within the ceiling:
//
//  1. A grant starts at a guaranteed minimum, the reserve, and never falls below it. So no budget can starve another.
//  2. If a budget needs more and the ceiling has room, the ceiling raises that budget's grant.
//  3. If the ceiling has no room, it takes back the unused parts of all grants.
//
// Under a steady load the grants do not change, so budgets acquire memory without locking the ceiling. Releasing
// memory never involves the ceiling.
//
// The ceiling cannot cause a deadlock between budgets. It never waits for memory, and takes no other lock while it
// holds its own. When it denies memory, the caller simply sees a full budget.
//
// A budget can exceed its grant through ForceAcquire, or by acquiring memory during step 3. The ceiling counts the
// excess as used when it next decides whether to raise a grant.
type Ceiling struct {
	maxBytes int64
	accounts []*Account // one for each budget; the list must not change once any budget is in use
	frozen   atomic.Bool

	mu sync.Mutex // held while changing how much memory an account is granted
}

// NewCeiling returns a memory limit of maxBytes for several budgets to share. Call Open once for each budget.
func NewCeiling(maxBytes int64) *Ceiling { return &Ceiling{maxBytes: maxBytes} }

// Open creates an account that tracks one budget's part of this shared memory limit. The account takes effect when it
// is passed to the budget's Join method.
//
// reserveBytes is the budget's guaranteed minimum. unitBytes is 1 if the budget counts bytes. If the budget counts
// items such as connections, unitBytes is the memory of one item.
func (c *Ceiling) Open(name string, reserveBytes, unitBytes int64) *Account {
	a := &Account{ceiling: c, name: name, unitBytes: unitBytes, reserve: max(1, reserveBytes/unitBytes)}
	c.accounts = append(c.accounts, a)
	return a
}

// MaxBytes returns the memory limit for all budgets together.
func (c *Ceiling) MaxBytes() int64 { return c.maxBytes }

// Accounts returns one Account for each budget that counts against this shared memory limit.
func (c *Ceiling) Accounts() (joined []*Account) {
	for _, a := range c.accounts {
		if a.used != nil {
			joined = append(joined, a)
		}
	}
	return joined
}

// SetFrozen freezes or unfreezes the Ceiling. Freezing takes unused memory back from the budgets, but leaves each its
// guaranteed minimum. A frozen Ceiling grants no further memory. Freeze the Ceiling while the process uses more memory
// than the budgets have counted.
func (c *Ceiling) SetFrozen(frozen bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frozen.Store(frozen)
	if frozen {
		c.reclaim()
	}
}

// Frozen reports whether this shared memory limit currently denies all requests for more memory.
func (c *Ceiling) Frozen() bool { return c.frozen.Load() }

// FreeBytes returns how many bytes are left under this shared memory limit. Each budget's guaranteed minimum counts
// as taken, even if the budget does not use it.
func (c *Ceiling) FreeBytes() int64 {
	if c.Frozen() {
		return 0
	}
	return max(0, c.maxBytes-c.sum((*Account).needed))
}

// raise tries to give one budget a larger part of the shared memory limit. The argument "units" is the total that the
// budget needs. If too little memory is left, raise first takes back unused memory from all budgets.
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
