package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// observers tests the watch feature during one fault. It runs two kinds of clients. The first kind watches the keys
// that the workload writes (watchers.go). The second kind competes for a distributed mutex, and uses watches to wait
// for it (holders.go).
type observers struct {
	cluster  *cluster
	prefix   string // the prefix of the keys that the workload writes during this fault
	before   histories
	watchers []*watcher

	cancel  context.CancelFunc
	running sync.WaitGroup
	failed  chan error // receives the first error that made a watch client or mutex client give up
}

// startObservers waits until each protocol has an established watch, so that the coming fault hits running watches.
func startObservers(ctx context.Context, c *cluster, names []string, round int, r *rand.Rand) (*observers, error) {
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

// start runs a test client on its own goroutine. If the client returns before ctx ends, that is reported as a
// failure.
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

// check verifies that the watches and the distributed mutex have behaved correctly. Call it after the fault is
// repaired and the workload has stopped writing.
func (o *observers) check(ctx context.Context) error {
	grants := o.cluster.lock.Grants()
	if err := o.checkWatchers(ctx); err != nil {
		return err
	}
	return o.checkHolders(ctx, grants)
}

// expect polls a check until it passes, and returns a violation after a timeout. It fails at once if a watch client
// or mutex client has given up.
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
