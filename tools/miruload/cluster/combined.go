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
	// combinedMemory is the memory flag of a local store that also runs a router. The value is the sum of what the
	// two get as separate processes.
	combinedMemory = "--memory=1792MiB"
	// followTimeout bounds the wait for a shard's leadership to move to the store whose embedded router gets the
	// shard's requests.
	followTimeout = 2 * time.Minute
)

// CombinedWithLeases returns a layout with a router in the first store's process, and with lease reads. That router
// can serve a read without a network hop.
func CombinedWithLeases() Layout { return Layout{Combined: true, PDFlags: []string{"--reads-lease"}} }

// addRouterTo makes a store run the cluster's first router.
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

// AwaitLocalReads repeats a read through the router that runs in a store's process (Layout.Combined). It returns once
// the shard's leadership has moved to that store, so that the reads need no network hop. The cluster must have lease
// reads enabled.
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
