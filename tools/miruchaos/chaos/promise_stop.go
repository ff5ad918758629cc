package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

const (
	// stopOdds sets how often the test stops a store while the cluster repairs itself: on average in one of every
	// stopOdds repairs. The other repairs run undisturbed, to show that a repair finishes without a restart.
	stopOdds = 3
	// askDuringRepair is how long the test keeps asking the placement driver for permission to stop a store, while
	// the cluster repairs itself. askDuringFault is the same limit while a fault lasts.
	askDuringRepair = 5 * time.Second
	askDuringFault  = time.Second
)

// thenStop returns a fault that first runs the given fault. Sometimes it then stops a random store, as soon as the
// placement driver says that stopping is safe.
func thenStop(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		said, err := do(ctx, c, r)
		if err != nil || len(c.stores) < replicas || r.IntN(stopOdds) != 0 {
			return said, err
		}
		store, _ := oneOf(r, c.stores)
		err = c.stopIfAllowed(ctx, &said, store, askDuringRepair)
		return said, err
	}
}

// stopIfAllowed asks the placement driver whether a store can be stopped safely. If so, it stops the store, checks
// that reads, writes and transactions still succeed, and restarts the store. It appends a note to "said", which is
// the fault's description.
//
// The caller must not inject another fault meanwhile, because that could make the stop unsafe after all.
func (c *cluster) stopIfAllowed(ctx context.Context, said *string, store *process, askFor time.Duration) error {
	pd := c.placement()
	defer pd.Close()
	// Give GrantStop its own timeout instead of Await's deadline. If the call were canceled midway, the driver might
	// grant the stop without the test learning of it.
	refusal := launch.Await(ctx, askFor, func(context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, mendTakes)
		defer cancel()
		grant, err := pd.Placement().GrantStop(ctx, store.storeID)
		if err == nil && grant.Obstacle != "" {
			return errors.New(grant.Obstacle)
		}
		return err
	})
	if refusal != nil {
		c.stopsRefused++
		return ctx.Err()
	}
	c.stopsAllowed++
	*said += ", then stopped " + store.name + " as ok-to-stop allowed"
	if err := c.running(); err != nil {
		return Found{err.Error()}
	}
	store.shutDown(ctx)
	err := c.expect(ctx, "ok-to-stop allowed an outage", c.promise.servedSince(time.Now()))
	return errors.Join(err, store.start())
}

// shutDown stops a process gracefully. The exit is not reported as unexpected.
func (p *process) shutDown(ctx context.Context) {
	proc.Stop(ctx, mendTakes, p.child.Running())
	<-p.child.Done()
	p.child = nil
}
