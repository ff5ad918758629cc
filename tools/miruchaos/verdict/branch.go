package verdict

import (
	"fmt"
	"maps"
	"slices"
)

// Account is the record of an account in a [Branch].
type Account struct {
	Balance int64
	Version uint64
	Expires bool // only an empty account does
}

// Branch is the accounts under one prefix, as a scan, a snapshot or a cache shows them.
type Branch map[string]Account

// CheckSum checks that the balances add up to the capital.
func (b Branch) CheckSum(capital int64) error {
	names := slices.Sorted(maps.Keys(b))
	balances := make([]int64, len(names))
	for i, name := range names {
		balances[i] = b[name].Balance
	}
	return CheckSum(capital, names, balances)
}

// Check also checks that at most "most" accounts are open. Each account is opened by a transaction that has counted
// the others, so a further one means that a transaction has missed a phantom.
func (b Branch) Check(capital int64, most int) error {
	if len(b) > most {
		return fmt.Errorf("%d accounts are open, and at most %d may be: %v", len(b), most, slices.Sorted(maps.Keys(b)))
	}
	return b.CheckSum(capital)
}

// Apply applies a change from a watch that continues a snapshot. It fails if the cache has that change already.
func (b Branch) Apply(name string, to Account, removed bool) error {
	if had := b[name].Version; had >= to.Version {
		return fmt.Errorf("version %d of %s arrives after version %d", to.Version, name, had)
	}
	if removed {
		delete(b, name)
	} else {
		b[name] = to
	}
	return nil
}

// CheckEqual compares a cache with a snapshot. It leaves out the accounts that expire, because a snapshot lacks them
// before a watch reports their end.
func (b Branch) CheckEqual(snapshot Branch) error {
	lasting := func(all Branch) Branch {
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(_ string, a Account) bool { return a.Expires })
		return all
	}
	if !maps.Equal(lasting(b), lasting(snapshot)) {
		return fmt.Errorf("the cache has %v, and a snapshot has %v", b, snapshot)
	}
	return nil
}
