package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/scrape"
)

const (
	// combinedMemory sets the memory of a local process that runs both a store and a router. It gets as much as a
	// separate store and a separate router together.
	combinedMemory = "--memory=1792MiB"
	// If a router runs inside a store's process, the cluster moves a shard's leader there to serve that router's
	// reads. followTimeout is how long AwaitLocalReads waits for this move.
	followTimeout = 2 * time.Minute
)

// CombinedWithLeases returns a layout in which a router runs in the first store's process, and leaders serve reads
// without asking their followers. If that store leads a shard, the router reads from it without any network hop.
func CombinedWithLeases() Layout { return Layout{Combined: true, PDFlags: []string{"--reads-lease"}} }

// addRouterTo configures a store to run a router inside its own process. This router takes the place of one of the
// cluster's separate routers.
func (s *starter) addRouterTo(store *launch.Store) error {
	addrs, err := launch.FreeAddrs(3)
	if err != nil {
		return err
	}
	c := s.cluster
	c.combined = Router{GRPC: addrs[0], Redis: addrs[1], Metrics: addrs[2]}
	store.RouterConfig = filepath.Join(c.dir, "router.yaml")
	return launch.WriteRouterConfig(store.RouterConfig, slices.Concat(c.routerArgs(c.combined, s.memoryFlag("router")), c.tlsFlags(), s.RouterFlags))
}

// AwaitLocalReads waits until reads need no network hop between router and store. It repeats the given read, which
// must go through the router that runs in a store's process (Layout.Combined). That traffic makes the cluster move
// the shard's leadership to this store. The cluster must have lease reads enabled.
func (c *Cluster) AwaitLocalReads(ctx context.Context, read func(context.Context) error) error {
	const reads = 200
	return c.Await(ctx, followTimeout, func(ctx context.Context) error {
		before, err := c.localReads(ctx)
		for i := 0; err == nil && i < reads; i++ {
			err = read(ctx)
		}
		if err != nil {
			return err
		}
		after, err := c.localReads(ctx)
		if err == nil && after-before < reads/2 {
			return fmt.Errorf("only %.0f of %d reads were local", after-before, reads)
		}
		return err
	})
}

func (c *Cluster) localReads(ctx context.Context) (float64, error) {
	page, err := scrape.Read(ctx, c.combined.Metrics)
	if err != nil {
		return 0, err
	}
	return page.Count("miruvor_router_local_reads_total")
}
