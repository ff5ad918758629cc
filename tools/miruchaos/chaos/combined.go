package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/internal/scrape"
)

// With Config.Combined, each store process also runs a router, and leases are on. The test still starts separate
// router processes, for two reasons. Both kinds of router must work together, and the checks need a router that
// survives a store's crash.

// entries lists the cluster's entry points, the processes that the workload's clients connect to.
func (c *cluster) entries() []*process {
	if c.config.Combined {
		return c.stores
	}
	return c.routers
}

func (c *cluster) routerCount() int {
	if c.config.Combined {
		return len(c.routers) + len(c.stores)
	}
	return len(c.routers)
}

// startReaders starts clients that try to catch an isolated leader serving an old value. Each client keeps reading
// one shared key through the built-in router of one store.
//
// The ordinary clients would not catch this. They soon block on a write or on an unreachable store, and by the time
// that they continue, the leader has stepped down.
func (g *callerGroup) startReaders(ctx context.Context, names []string) error {
	for i := range registers * len(g.cluster.stores) {
		d, err := g.open(ctx, names[i%len(names)], g.cluster.stores[i/registers])
		if err != nil {
			return err
		}
		g.calling.Go(func() {
			for ctx.Err() == nil {
				_, _ = g.do(d, callers+hammers+len(names)+i, history.Input{Call: history.Read, Key: registerKey(g.round, i%registers)})
				time.Sleep(30 * time.Millisecond) // keeps the history short enough to check
			}
		})
	}
	return nil
}

// countingLocalReads wraps a fault to record how many reads each store has served directly to its built-in router.
// The counts are read both before and after the fault, because a restart resets a store's count.
func countingLocalReads(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		c.countLocalReads(ctx)
		defer c.countLocalReads(ctx)
		return do(ctx, c, r)
	}
}

// countLocalReads records how many reads each store has served directly to the router in its own process. It skips a
// store that does not answer.
func (c *cluster) countLocalReads(ctx context.Context) {
	for _, p := range c.stores {
		page, err := scrape.Read(ctx, p.metricsAddr)
		if err != nil || p.child == nil {
			continue
		}
		if n, err := page.Count("miruvor_store_local_reads_total"); err == nil {
			c.localReads[p.child.Pid()] = int(n)
		}
	}
}

// reportLocalReads prints how many reads the stores have served directly to their built-in routers. It fails if there
// were none, because the run has then not tested that path.
func (c *cluster) reportLocalReads(ctx context.Context) error {
	c.countLocalReads(ctx)
	sum := 0
	for _, n := range c.localReads {
		sum += n
	}
	if sum == 0 {
		return errors.New("no read was local, so --combined was not tested: run more --rounds")
	}
	fmt.Fprintf(c.config.Out, "the stores counted %s\n", plural.Of(sum, "local read"))
	return nil
}
