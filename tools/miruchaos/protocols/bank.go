package protocols

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// Transfer is one transaction of the bank workload. It moves an amount between two accounts. It also increments a
// counter, so that the test can count the applied transfers. A balance is an integer stored as text, and may be
// negative. An absent key counts as zero.
type Transfer struct {
	From, To, Counter string
	Amount            int64
	// Close asks to move the whole balance instead of Amount, and to delete the paying account. Clients that transfer
	// without reading the balance ignore this field.
	Close bool
}

// Teller makes the calls of the bank workload through one client API, such as Txn or MULTI. A call whose error
// matches history.ErrRefused had no effect.
type Teller struct {
	Name string
	// Read returns the balances that the keys had at one moment.
	Read func(ctx context.Context, keys []string) ([]int64, error)
	// Only one of these two functions is set. Transfer moves money between two accounts. Overwrite sets the balances
	// of the given keys, or deletes the keys if no balances are given.
	Transfer  func(context.Context, Transfer) error
	Overwrite func(ctx context.Context, keys []string, balances []int64) error
}

// OpenTellers connects the tellers. Each named protocol gets a teller for each way of running a transaction. For
// example, one Redis teller uses MULTI and another uses scripts. The returned function closes all connections.
func OpenTellers(ctx context.Context, names []string, at Addrs) (tellers []Teller, closeAll func(), _ error) {
	var closers []func() error
	closeAll = func() {
		for _, closer := range closers {
			_ = closer() // Ignore the error, because the test checks only requests.
		}
	}
	for _, name := range names {
		c, err := Open(ctx, name, at)
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		closers = append(closers, c.Close)
		switch c := c.(type) {
		case grpcClient:
			unary, err := openUnary(at.GRPC)
			if err != nil {
				closeAll()
				return nil, nil, err
			}
			closers = append(closers, unary.conn.Close)
			tellers = append(tellers, c.txnTeller(), c.transactTeller(), unary.teller())
		case redisClient:
			tellers = append(tellers, c.watchTeller(), c.scriptTeller(), c.msetTeller())
		case httpClient:
			tellers = append(tellers, c.teller())
		}
	}
	return tellers, closeAll, nil
}

// ErrMalformed marks a response that no correct cluster gives.
var ErrMalformed = errors.New("the response is malformed")

// errConflict means that a transfer had no effect, because the balances changed after its client had read them.
var errConflict = refused{errors.New("the balances have changed")}

// amount returns how much to move, given the balance of the paying account.
func (t Transfer) amount(balance int64) int64 {
	if t.Close {
		return balance
	}
	return t.Amount
}

// Balance parses the value of an account or a counter. An empty value stands for an absent key, and gives 0.
func Balance(value string) (int64, error) {
	if value == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %q is no balance", ErrMalformed, value)
	}
	return n, nil
}

// balancesOf converts the answers to a read of bank accounts into one balance per key. The callback extracts the
// stored text from an answer.
func balancesOf[T any](keys []string, answers []T, value func(T) string) ([]int64, error) {
	if len(answers) != len(keys) {
		return nil, fmt.Errorf("%w: %d answers for %d keys", ErrMalformed, len(answers), len(keys))
	}
	balances := make([]int64, len(keys))
	for i, a := range answers {
		var err error
		if balances[i], err = Balance(value(a)); err != nil {
			return nil, err
		}
	}
	return balances, nil
}

// checkApplied returns ErrMalformed if a transfer was rolled back. A correct cluster has no reason to reject any of a
// transfer's writes.
func checkApplied(applied bool) error {
	if !applied {
		return fmt.Errorf("%w: a transfer was rolled back", ErrMalformed)
	}
	return nil
}
