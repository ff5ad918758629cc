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
	// stopOdds says how often the test also stops a store during a repair: in one of this many repairs. The other
	// repairs run undisturbed, to show that a repair finishes without a restart.
	stopOdds = 3
	// These say for how long the test keeps asking ok-to-stop: during a repair, and while a fault lasts.
	askDuringRepair = 5 * time.Second
	askDuringFault  = time.Second
)

// thenStop wraps a fault so that sometimes a store is stopped afterwards, as soon as ok-to-stop allows it.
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

// stopIfAllowed asks ok-to-stop whether a store may stop. If so, it keeps the store stopped until every probe
// has succeeded without it, and adds that to the fault's description.
//
// No new fault may begin meanwhile, because ok-to-stop cannot foresee one.
func (c *cluster) stopIfAllowed(ctx context.Context, said *string, store *process, askFor time.Duration) error {
	pd, err := c.placement()
	if err != nil {
		return err
	}
	defer pd.Close()
	// The calls ignore Await's deadline. A call that was cut short could leave the store with a permission to stop
	// that the test does not know of.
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
	err = c.expect(ctx, "ok-to-stop allowed an outage", c.promise.servedSince(time.Now()))
	return errors.Join(err, store.start())
}

// shutDown stops a process gracefully. The exit is not reported as unexpected.
func (p *process) shutDown(ctx context.Context) {
	proc.Stop(ctx, mendTakes, p.child.Running())
	<-p.child.Done()
	p.child = nil
}
