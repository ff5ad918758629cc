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
	// followTimeout is how long AwaitLocalReads waits for a shard's leader to follow its traffic. If the reads come
	// from a router inside a store's process, the cluster moves the leadership to that store.
	followTimeout = 2 * time.Minute
)

// CombinedWithLeases returns a layout that lets reads avoid the network between router and store. A router runs
// inside the first store's process. With read leases, that store can serve the shards that it leads without asking
// their followers.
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

// AwaitLocalReads waits until reads need no network hop between router and store. The cluster must have read leases,
// and a router inside a store's process (Layout.Combined).
//
// The callback must read through that router. It is called repeatedly, until the cluster reacts by moving the shard's
// leadership to the router's own store.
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
