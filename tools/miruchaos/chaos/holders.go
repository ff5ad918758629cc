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
	// lockKey is the key of the workload's mutex. The same key is used during all faults, so the mutex's fencing
	// numbers must keep rising throughout the test.
	lockKey = "mutex"
	// lockTTL is the TTL of the workload's mutex. It is shorter than most faults, so the lock can expire during a
	// fault. lockMargin, the allowance for clock skew, can be small because all processes run on one machine.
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
		_ = claim.Release(releasing) // If the release fails, the mutex becomes free when its TTL ends.
		cancel()
		sleepRandom(r, 5, 20) // Pause, so that a waiting client gets the mutex next.
	}
}

// checkHolders waits until the workload's mutex has been acquired more than the given number of times, which shows
// that it still works. It fails at once if an acquisition has violated the mutex's guarantees.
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
