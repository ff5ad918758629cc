package budget

import "sync/atomic"

// Account links one budget to a Ceiling. An Account counts in its budget's units, such as bytes or connections.
//
// In a process without a Ceiling, accounts are nil. Track, Allows, Limit and Explain work on a nil Account.
type Account struct {
	// The fields of this group do not change after the call of Track.
	ceiling      *Ceiling
	name         string
	unitBytes    int64
	reserve, max int64
	used         *atomic.Int64 // the budget's own usage counter

	// grant is how much the Ceiling currently lets this budget use. It is measured in multiples of unitBytes. Changing
	// it requires Ceiling.mu.
	grant   atomic.Int64
	denials atomic.Int64
}

// Track registers a budget's usage counter and its configured limit. From then on, that usage counts towards the
// Ceiling. Call Track during setup, before any budget under that Ceiling is used.
func (a *Account) Track(used *atomic.Int64, limit int64) {
	if a == nil {
		return
	}
	a.used, a.max = used, limit
	a.reserve = min(a.reserve, limit)
	a.grant.Store(a.reserve)
}

// Allows reports whether the process has enough memory for this account's usage to reach the given total. The total is
// in the account's units. If necessary, Allows enlarges the account's share of the memory.
//
// The caller must check its own configured limit separately.
func (a *Account) Allows(units int64) bool {
	return a == nil || units <= a.grant.Load() || a.raise(units)
}

func (a *Account) raise(units int64) bool {
	if a.ceiling.raise(a, min(units, a.max)) {
		return true
	}
	a.denials.Add(1)
	return false
}

// Limit returns how much the budget could hold now: its own limit, or less if the memory that it shares with other
// budgets is running out.
func (a *Account) Limit(own int64) int64 {
	if a == nil {
		return own
	}
	return min(own, max(a.grant.Load(), a.needed()+a.ceiling.FreeBytes()/a.unitBytes))
}

// Explain returns a note to append to an error message. The note starts with a space, and says that a memory shortage
// has lowered the budget's limit. If the limit is not lowered, the note is empty.
func (a *Account) Explain() string {
	if a == nil || a.Limit(a.max) == a.max {
		return ""
	}
	return " (lowered for now, because other work fills the --memory)"
}

// Name identifies the budget in metrics and logs.
func (a *Account) Name() string { return a.name }

// UsedBytes returns how much memory the account's budget currently uses.
func (a *Account) UsedBytes() int64 { return a.used.Load() * a.unitBytes }

// LimitBytes returns how many bytes the budget may use right now. This is below the budget's configured limit while
// other budgets use up the process's memory.
func (a *Account) LimitBytes() int64 { return a.Limit(a.max) * a.unitBytes }

// Denials returns how many times this budget could not grow because the process was short of memory.
func (a *Account) Denials() int64 { return a.denials.Load() }

// needed returns how much a budget keeps when the Ceiling takes back unused memory.
//
// The budget keeps what it uses, and never less than its guaranteed minimum, a.reserve. It also keeps some unused
// memory as a margin: at most one seventh of its usage. The result is in the budget's own units.
func (a *Account) needed() int64 {
	used := a.used.Load()
	return max(a.reserve, used, min(a.grant.Load(), used+Spare(used)))
}

// Spare returns how much must stay free for other users while one user holds the amount n. For every 7 units that a
// user holds, 1 must stay free. For example, Spare(70) is 10.
func Spare(n int64) int64 { return n / (sparedPart - 1) }
