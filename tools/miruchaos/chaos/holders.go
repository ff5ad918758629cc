package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

const (
	holders = 3
	// lockKey is the key of the mutex. It is the same in all rounds, so the mutex's fencing numbers must rise over
	// the whole run.
	lockKey = "mutex"
	// lockTTL is shorter than most faults. lockMargin can be small, because all processes share a clock.
	lockTTL    = 1500 * time.Millisecond
	lockMargin = 300 * time.Millisecond
)

// hold takes and releases the mutex repeatedly, until ctx ends. Sometimes it holds the mutex long enough to need a
// renewal.
func (o *observers) hold(ctx context.Context, r *rand.Rand) error {
	mutex := coord.NewMutex(o.cluster.kv, lockKey, coord.Options{TTL: lockTTL, Margin: lockMargin})
	for {
		claim, err := mutex.Lock(ctx)
		if err != nil {
			return err
		}
		o.cluster.lock.Grant(claim)
		turn := time.Duration(10+r.IntN(50)) * time.Millisecond
		if r.IntN(10) == 0 {
			turn = lockTTL / 2
		}
		select {
		case <-time.After(turn):
		case <-claim.Context().Done():
		case <-ctx.Done():
		}
		releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		_ = claim.Release(releasing) // if the release fails, the key expires
		cancel()
		sleepRandom(r, 5, 20) // lets a waiter win
	}
}

// checkHolders waits until the mutex's count of grants exceeds the given number. It fails if a grant has broken a
// guarantee.
func (o *observers) checkHolders(ctx context.Context, grants int) error {
	lock := &o.cluster.lock
	return o.expect(ctx, "the mutex is broken", func(context.Context) error {
		granted := lock.Grants() > grants
		if err := lock.Violation(); err != nil {
			return launch.Fatal(err)
		}
		if !granted {
			return errors.New("no waiter has got it since the repair")
		}
		return nil
	})
}
