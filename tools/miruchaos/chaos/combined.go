package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/scrape"
)

// In a combined cluster, each store also runs a router, and leases are on. The separate routers run too: both kinds
// must work together, and the checks need a router that survives a store's crash.

// planRouterIn gives a store its router, and returns the path of that router's configuration.
func (c *cluster) planRouterIn(store *process) (string, error) {
	router, args, err := c.planRouter(int(store.storeID) - 1)
	if err != nil {
		return "", err
	}
	store.entry = entryOf(router)
	path := store.home + "-router.yaml"
	return path, launch.WriteRouterConfig(path, args)
}

// entries lists the processes that the workload connects to.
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

// startReaders starts clients that only read, for each register at each store's router. An ordinary caller
// would soon block on a write or on another store, and so miss the time in which an isolated leader could
// serve an old value.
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

// countingLocalReads wraps a fault so that the stores' counters of local reads are recorded before and after it. A
// fault may restart a store, which resets its counter.
func countingLocalReads(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		c.countLocalReads(ctx)
		defer c.countLocalReads(ctx)
		return do(ctx, c, r)
	}
}

// countLocalReads records each store's counter of local reads. It skips a store that does not answer.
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

// reportLocalReads prints the number of local reads. It fails if there was none, because the run has then not
// tested them.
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
