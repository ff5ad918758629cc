package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// observers are the clients of a round that depend on watches: watchers of the callers' keys
// (watchers.go), and holders of a mutex (holders.go).
type observers struct {
	cluster  *cluster
	prefix   string // the prefix of the keys that the round's workload writes
	before   histories
	watchers []*watcher

	cancel  context.CancelFunc
	running sync.WaitGroup
	failed  chan error // receives the error of the first watcher or holder that gave up
}

// startObservers starts the watchers and the holders of the mutex. It returns once the first watchers have received
// the initial state, so that the fault hits established watches.
func startObservers(ctx context.Context, c *cluster, names []string, round int, r *rand.Rand) (*observers, error) {
	c.round = round
	o := &observers{cluster: c, prefix: fmt.Sprintf("round/%d/", round), failed: make(chan error, 1)}
	var err error
	if o.before, err = c.histories(ctx); err != nil {
		return nil, err
	}
	ctx, o.cancel = context.WithCancel(ctx)
	for range holders {
		source := rand.New(rand.NewPCG(r.Uint64(), 0))
		o.start(ctx, "a holder of the mutex", func() error { return o.hold(ctx, source) })
	}
	if err := o.startWatchers(ctx, names, r); err != nil {
		o.stop()
		return nil, err
	}
	return o, nil
}

// start runs a client that must last until ctx ends.
func (o *observers) start(ctx context.Context, name string, run func() error) {
	o.running.Go(func() {
		if err := run(); ctx.Err() == nil {
			select {
			case o.failed <- fmt.Errorf("%s gave up: %w", name, err):
			default:
			}
		}
	})
}

func (o *observers) stop() {
	o.cancel()
	o.running.Wait()
}

// check verifies what the watchers and the holders of the mutex have seen. Call it after the fault is repaired and
// the callers have stopped.
func (o *observers) check(ctx context.Context) error {
	grants := o.cluster.lock.Grants()
	if err := o.checkWatchers(ctx); err != nil {
		return err
	}
	return o.checkHolders(ctx, grants)
}

// expect is like cluster.expect, but fails at once if a watcher or a holder of the mutex has given up.
func (o *observers) expect(ctx context.Context, broken string, holds func(context.Context) error) error {
	return o.cluster.expect(ctx, broken, func(ctx context.Context) error {
		select {
		case err := <-o.failed:
			return launch.Fatal(err)
		default:
			return holds(ctx)
		}
	})
}

func (c *cluster) reportObservers() {
	w := c.watched
	fmt.Fprintf(c.config.Out, "%s saw %s without a gap, and HISTORY_GONE %s\n",
		plural.Of(w.watchers, "watcher"), plural.Of(w.Changes, "change"), plural.Of(w.HistoryGone, "time"))
	fmt.Fprintf(c.config.Out, "the mutex had %s, one at a time and with rising fencing numbers\n", plural.Of(c.lock.Grants(), "holder"))
}
