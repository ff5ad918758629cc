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

// embedRouter makes a store run a router, in place of one of the separate routers.
func (s *starter) embedRouter(storeFlags *[]string) error {
	c := s.cluster
	d, r := c.planRouter(&s.planner)
	c.combined = r
	return launch.Embed(storeFlags, filepath.Join(c.dir, "router.yaml"), slices.Concat(d.Args(s.memoryFlag("router")), c.tlsFlags(), s.RouterFlags))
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
