package budget

import "sync/atomic"

// Account records how much of a Ceiling one budget may use, in the units of that budget. Track, Allows, Limit and
// Explain accept a nil Account, which stands for a process without a ceiling.
type Account struct {
	// The fields of this group do not change after the call of Track.
	ceiling      *Ceiling
	name         string
	unitBytes    int64
	reserve, max int64
	used         *atomic.Int64 // the budget's own usage counter

	grant   atomic.Int64 // the units that the budget may hold now; changes under Ceiling.mu
	denials atomic.Int64
}

// Track gives the account the usage counter and the limit of its budget. Call Track before using any budget under the
// ceiling.
func (a *Account) Track(used *atomic.Int64, limit int64) {
	if a == nil {
		return
	}
	a.used, a.max = used, limit
	a.reserve = min(a.reserve, limit)
	a.grant.Store(a.reserve)
}

// Allows reports whether the ceiling lets the budget hold the given number of units in total. It raises the account's
// grant if necessary. The budget must still check its own limit.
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

// Limit returns how much the budget could hold now: its own limit, or less if the ceiling is short of room.
func (a *Account) Limit(own int64) int64 {
	if a == nil {
		return own
	}
	return min(own, max(a.grant.Load(), a.needed()+a.ceiling.FreeBytes()/a.unitBytes))
}

// Explain returns a remark to append to the text of a refusal, if the ceiling has lowered the budget's limit. The
// remark starts with a space.
func (a *Account) Explain() string {
	if a == nil || a.Limit(a.max) == a.max {
		return ""
	}
	return " (lowered for now, because other work fills the --memory)"
}

// Name identifies the budget in metrics and logs.
func (a *Account) Name() string { return a.name }

// UsedBytes returns what the budget holds.
func (a *Account) UsedBytes() int64 { return a.used.Load() * a.unitBytes }

// LimitBytes returns what the budget could hold now.
func (a *Account) LimitBytes() int64 { return a.Limit(a.max) * a.unitBytes }

// Denials counts how often the ceiling had no room for the budget.
func (a *Account) Denials() int64 { return a.denials.Load() }

// needed returns the part of the grant that the ceiling must not take back: what is in use plus the headroom
// that large charges have left free (see Spare), and at least the reserve.
func (a *Account) needed() int64 {
	used := a.used.Load()
	return max(a.reserve, used, min(a.grant.Load(), used+Spare(used)))
}

// Spare returns the headroom that must stay free when n units are in use. The headroom is one eighth of the sum of
// both.
func Spare(n int64) int64 { return n / (sparedPart - 1) }
