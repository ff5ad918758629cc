package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// tellerGroup runs the tellers of the bank workload during one fault. For each router, it has one client per API, such
// as Txn or MULTI.
type tellerGroup struct {
	cluster *cluster
	tellers []*teller
	found   atomic.Pointer[Found] // the first violation
	// finishing tells the clients to leave their loop of random calls. It is set once the fault is repaired.
	finishing atomic.Bool

	cancel  context.CancelFunc
	calling sync.WaitGroup
	closers []func()
}

// teller is a client of the bank that makes one call at a time.
type teller struct {
	protocols.Teller
	router  string
	counter string // the key that each transfer of this client increments
	// ledger counts this client's writes by outcome, and "reads" counts its reads. Only the client's own goroutine
	// may use them until its tellerGroup has stopped.
	ledger verdict.Ledger
	reads  int

	failure  atomic.Pointer[error] // the error of the latest failed call
	finished atomic.Bool
}

func (t *teller) String() string { return t.Name + " by " + t.router }

func startTellers(ctx context.Context, c *cluster, r *rand.Rand) (*tellerGroup, error) {
	g := &tellerGroup{cluster: c}
	ctx, g.cancel = context.WithCancel(ctx)
	for _, router := range c.entries() {
		opened, closer, err := protocols.OpenTellers(ctx, c.config.Protocols, router.entry)
		if err != nil {
			g.stop()
			return nil, err
		}
		g.closers = append(g.closers, closer)
		for _, by := range opened {
			t := &teller{Teller: by, router: router.name, counter: fmt.Sprintf("bank/counter/%d/%d", c.round, len(g.tellers))}
			g.tellers = append(g.tellers, t)
			source := rand.New(rand.NewPCG(r.Uint64(), 0))
			g.calling.Go(func() { g.work(ctx, t, source) })
		}
	}
	return g, nil
}

// stop stops the bank's clients, and waits for their calls in flight. Calling stop more than once is safe.
func (g *tellerGroup) stop() {
	g.cancel()
	g.calling.Wait()
	for _, closer := range g.closers {
		closer()
	}
	g.closers = nil
}

// work runs one client of the bank workload. A quarter of its calls read all accounts, and the others write. Once the
// fault is repaired, the client retries until one read and one write have succeeded, and then stops. Even a client
// that keeps losing conflicts succeeds in the end, because the other clients stop.
func (g *tellerGroup) work(ctx context.Context, t *teller, r *rand.Rand) {
	read, write := t.read, func(ctx context.Context) error { return t.write(ctx, r) }
	for ctx.Err() == nil && !g.finishing.Load() {
		if r.IntN(4) == 0 {
			g.call(ctx, t, r, read)
		} else {
			g.call(ctx, t, r, write)
		}
	}
	for _, last := range []func(context.Context) error{read, write} {
		for !g.call(ctx, t, r, last) {
			if ctx.Err() != nil {
				return
			}
		}
	}
	t.finished.Store(true)
}

// call makes one call, pauses, and reports whether the call succeeded. The pause grows with the
// call's duration, so that a slow machine is not flooded with conflicts.
func (g *tellerGroup) call(ctx context.Context, t *teller, r *rand.Rand, do func(context.Context) error) bool {
	if ctx.Err() != nil {
		return false
	}
	began := time.Now()
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	err := do(call)
	cancel()
	if errors.As(err, new(Found)) || errors.Is(err, protocols.ErrMalformed) {
		g.found.CompareAndSwap(nil, &Found{fmt.Sprintf("in a call of %v, %v", t, err)})
	}
	if err != nil {
		t.failure.Store(&err)
		sleepRandom(r, 10, 10) // avoids a busy loop while a router is down
	}
	sleepRandom(r, 0, 10+min(500, int(time.Since(began).Milliseconds())))
	return err == nil
}

func (t *teller) read(ctx context.Context) error {
	balances, err := t.Read(ctx, allAccounts)
	if err != nil {
		return err
	}
	if err := verdict.CheckSum(capital, allAccounts, balances); err != nil {
		return Found{err.Error()}
	}
	t.reads++
	return nil
}

func (t *teller) write(ctx context.Context, r *rand.Rand) (err error) {
	if t.Transfer == nil {
		err = t.Overwrite(ctx, overwritten, drawBalances(r))
	} else {
		two := r.Perm(len(transferAccounts))
		err = t.Transfer(ctx, protocols.Transfer{
			From: transferAccounts[two[0]], To: transferAccounts[two[1]], Counter: t.counter, Amount: drawAmount(r), Close: r.IntN(4) == 0,
		})
	}
	t.ledger.Note(err)
	return err
}

// drawAmount returns a random amount of money. The range is wide, so that two faulty transfers hardly ever cancel out
// in the sum of the balances.
func drawAmount(r *rand.Rand) int64 { return 1 + r.Int64N(100_000) }

// drawBalances returns new random balances for the accounts that clients overwrite with MSET. The balances add up to
// zero. One time in three it returns nil, and the caller then deletes those accounts instead.
func drawBalances(r *rand.Rand) []int64 {
	if r.IntN(3) == 0 {
		return nil
	}
	balances := make([]int64, len(overwritten))
	for i := 1; i < len(balances); i++ {
		balances[i] = drawAmount(r)
		balances[0] -= balances[i]
	}
	return balances
}

func (g *tellerGroup) violation() error {
	if found := g.found.Load(); found != nil {
		return *found
	}
	return nil
}

// finish tells the bank's clients to stop after one more successful read and write. It does not wait: poll it until
// it returns nil.
func (g *tellerGroup) finish(context.Context) error {
	g.finishing.Store(true)
	if err := g.violation(); err != nil {
		return launch.Fatal(err)
	}
	for _, t := range g.tellers {
		if t.finished.Load() {
			continue
		}
		if last := t.failure.Load(); last != nil {
			return fmt.Errorf("%v has not both read and written; its last failure: %w", t, *last)
		}
		return fmt.Errorf("%v has not both read and written", t)
	}
	return nil
}

// checkLedgers looks for lost or duplicated transfers. Each transfer also increments its client's counter key in the
// cluster. The client's ledger counts the same transfers in memory, by outcome. The counter must fit the ledger,
// allowing for transfers with an unknown outcome. If mayLose is true, lost transfers are tolerated. Call g.stop
// first.
func (g *tellerGroup) checkLedgers(ctx context.Context, mayLose bool) error {
	for _, t := range g.tellers {
		if t.Transfer == nil {
			continue
		}
		var counter int64
		err := g.cluster.expect(ctx, t.counter+" cannot be read", func(ctx context.Context) (err error) {
			counter, err = g.cluster.balance(ctx, t.counter)
			return err
		})
		if err != nil {
			return err
		}
		if err := t.ledger.Check(counter, mayLose); err != nil {
			return Found{fmt.Sprintf("of %v, %v", t, err)}
		}
	}
	return nil
}

func (c *cluster) balance(ctx context.Context, key string) (int64, error) {
	record, _, err := c.kv.Get(ctx, []byte(key))
	if err != nil {
		return 0, err
	}
	return protocols.Balance(string(record.Value))
}
