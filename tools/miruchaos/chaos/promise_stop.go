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
	// One in stopOdds repairs has a stop. The others show that a repair needs no restart to end.
	stopOdds = 3
	// How long the grant is asked for: during a repair, and while a fault lasts.
	askDuringRepair = 5 * time.Second
	askDuringFault  = time.Second
)

// thenStop may stop a store after a fault, at the first moment of the repair at which ok-to-stop allows it.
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

// stopIfAllowed asks for the grant to stop a store. If it comes, the store stops until every probe
// has succeeded without it, and the description of the fault says so.
//
// No new fault may begin meanwhile, because a grant cannot foresee one.
func (c *cluster) stopIfAllowed(ctx context.Context, said *string, store *process, askFor time.Duration) error {
	pd, err := c.placement()
	if err != nil {
		return err
	}
	defer pd.Close()
	// The calls use the outer context: one that is cut short could leave a grant behind.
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

// shutDown stops a process gracefully. It does not count as ended by itself.
func (p *process) shutDown(ctx context.Context) {
	proc.Stop(ctx, mendTakes, p.child.Running())
	<-p.child.Done()
	p.child = nil
}
