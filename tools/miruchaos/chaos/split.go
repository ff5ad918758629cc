package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

const (
	// mostShards is the number of shards at which the test stops splitting, so that long runs stay within the stores'
	// replica limit.
	mostShards = 64
	// splitsPerRound bounds the splits that begin during one fault.
	splitsPerRound = 3
	// cancelEvery sets how often the test cancels a split: on average one of every cancelEvery splits, at a random
	// moment.
	cancelEvery = 5
)

// split splits one shard and waits for its children. Clients must not notice.
func split(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	pd := c.placement()
	defer pd.Close()
	var parent uint64
	err := c.expect(ctx, "no shard could be split", func(ctx context.Context) (err error) {
		parent, err = c.beginSplit(ctx, pd, r)
		return err
	})
	if err != nil {
		return "", err
	}
	if parent == 0 {
		return fmt.Sprintf("split nothing, because there are %d shards", mostShards), nil
	}
	return fmt.Sprint("split shard ", parent), c.expect(ctx, "the split did not end", func(ctx context.Context) error {
		routes, err := c.routes(ctx)
		if slices.ContainsFunc(routes, func(route *pdpb.Route) bool { return route.Shard == parent }) {
			return fmt.Errorf("shard %d still serves", parent)
		}
		return err
	})
}

// beginSplit asks the placement driver to split the shard with the widest hash range, which is likely to hold the
// most keys of the workload. It returns that shard's ID, or zero if the cluster already has mostShards shards.
func (c *cluster) beginSplit(ctx context.Context, pd *pdclient.Client, r *rand.Rand) (uint64, error) {
	routes, err := c.routes(ctx)
	if err != nil || len(routes) >= mostShards {
		return 0, err
	}
	r.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
	widest := routes[0]
	for _, route := range routes {
		if hashes(route) > hashes(widest) {
			widest = route
		}
	}
	_, err = pd.Placement().SplitShard(ctx, &pdpb.SplitShardRequest{Shard: widest.Shard})
	return widest.Shard, err
}

func hashes(route *pdpb.Route) uint64 {
	return uint64(route.Range.GetLast()-route.Range.GetFirst()) + 1
}

// besideSplits wraps a fault so that shards are splitting while it lasts. Afterwards each split must finish or
// be abandoned.
func besideSplits(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		pd := c.placement()
		defer pd.Close()
		splitting, stop := context.WithCancel(ctx)
		source := rand.New(rand.NewPCG(r.Uint64(), 0))
		begun := make(chan int)
		go func() { begun <- c.keepSplitting(splitting, pd, source) }()
		sleepRandom(r, 0, 1000)
		said, err := do(ctx, c, r)
		stop()
		said += ", beside " + plural.Of(<-begun, "split")
		if err != nil {
			return said, err
		}
		return said, c.expect(ctx, "a split is stuck", func(ctx context.Context) error { return noSplitRuns(ctx, pd) })
	}
}

// keepSplitting begins one split after another and returns their number. Refusals are expected:
// the placement driver may be down, or the shard busy.
func (c *cluster) keepSplitting(ctx context.Context, pd *pdclient.Client, r *rand.Rand) (begun int) {
	for begun < splitsPerRound && ctx.Err() == nil {
		parent, err := c.beginSplit(ctx, pd, r)
		sleepRandom(r, 20, 400)
		if err != nil || parent == 0 {
			continue
		}
		begun++
		if r.IntN(cancelEvery) == 0 {
			// Ignore an error, because the split may already have ended.
			_ = pd.Placement().CancelOperator(ctx, &pdpb.CancelOperatorRequest{Shard: parent})
		}
		// Ignore a timeout, because the fault may delay the split.
		_ = launch.Await(ctx, 5*time.Second, func(ctx context.Context) error { return noSplitRuns(ctx, pd) })
	}
	return begun
}

func noSplitRuns(ctx context.Context, pd *pdclient.Client) error {
	list, err := pd.ListShards(ctx)
	if err != nil {
		return err
	}
	for _, s := range list.Shards {
		if s.Split != nil {
			return fmt.Errorf("the split of shard %d waits for %s", s.Shard.GetId(), s.Split.Waits)
		}
	}
	return nil
}

// reportSplits prints how many splits have finished during the faults. If the number is zero, it fails, because the
// run was meant to test splits.
func (c *cluster) reportSplits(ctx context.Context) error {
	if !c.config.Splits {
		return nil
	}
	var routes []*pdpb.Route
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) (err error) {
		routes, err = c.routes(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if len(routes) == c.config.Shards {
		return errors.New("no split has ended, so splits were not tested")
	}
	fmt.Fprintf(c.config.Out, "%s ended\n", plural.Of(len(routes)-c.config.Shards, "split"))
	return nil
}
