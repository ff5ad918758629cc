package verdict

import (
	"errors"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/history"
)

// CheckSum checks that the balances from one read of all accounts add up to the given total. Transactions only move
// money between accounts, so any other sum means that the read saw only part of a transaction.
func CheckSum(capital int64, accounts []string, balances []int64) error {
	var sum int64
	for _, b := range balances {
		sum += b
	}
	if sum == capital {
		return nil
	}
	var all []string
	for i, account := range accounts {
		all = append(all, fmt.Sprint(account, "=", balances[i]))
	}
	return fmt.Errorf("the balances add up to %d, not %d: %s", sum, capital, strings.Join(all, " "))
}

// Ledger counts one client's bank transfers by their outcome. Each transfer also increments a counter in the cluster,
// and Check compares this counter with the Ledger. The comparison finds transfers that were lost, applied twice, or
// applied despite a refusal. The sum of the balances cannot show such errors.
type Ledger history.Counts

// Note records the outcome of a transfer.
func (l *Ledger) Note(err error) {
	switch {
	case err == nil:
		l.Acknowledged++
	case errors.Is(err, history.ErrRefused):
		l.Refused++
	default:
		l.Unknown++
	}
}

// Check verifies that "counter", the number of transfers that the cluster has applied, fits the outcomes that the
// client has seen. If mayLose is true, acknowledged transfers may be missing.
func (l *Ledger) Check(counter int64, mayLose bool) error {
	if counter > int64(l.Acknowledged+l.Unknown) || (counter < int64(l.Acknowledged) && !mayLose) {
		return fmt.Errorf("%d transfers took effect, but %d were acknowledged, %d unknown and %d refused", counter, l.Acknowledged, l.Unknown, l.Refused)
	}
	return nil
}
