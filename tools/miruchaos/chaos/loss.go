package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// forcedRecovery deletes the Raft logs of all stores, and restarts all stores but one. In the fast mode, a shard does
// not recover by itself if its leader was on the missing store. The test forces these shards to recover. They lose
// the writes that only the missing store had applied.
func forcedRecovery(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	before, err := c.shards(ctx)
	if err != nil {
		return "", err
	}
	late, others := oneOf(r, c.stores)
	err = killAll(c.stores)
	for _, p := range c.stores {
		err = errors.Join(err, p.loseLog())
	}
	if err := errors.Join(err, startAll(others)); err != nil {
		return "", err
	}
	pd := c.placement()
	defer pd.Close()
	forced := map[uint64]bool{}
	err = launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		list, err := pd.ListShards(ctx)
		for _, s := range list.GetShards() {
			if s.Shard.Generation > shardAt(before, s.Shard.Range.GetFirst()).GetGeneration() {
				continue
			}
			request := &pdpb.RecoverShardRequest{Shard: s.Shard.Id}
			plan, refusal := pd.RecoverShard(ctx, request)
			if refusal == nil && plan.Obstacle == "" {
				request.Commit, request.Attempt, request.Generation = true, plan.Attempt, plan.Generation
				plan, refusal = pd.RecoverShard(ctx, request)
			}
			if plan.GetCommitted() {
				forced[s.Shard.Id] = true
			}
			err = errors.Join(fmt.Errorf("shard %d is not recovered: %s", s.Shard.Id, plan.GetObstacle()), refusal)
		}
		return err
	})
	return fmt.Sprintf("forced the recovery of %s without %s", plural.Of(len(forced), "shard"), late.name), errors.Join(err, late.start())
}

func (c *cluster) shards(ctx context.Context) (all []*metapb.Shard, _ error) {
	pd := c.placement()
	defer pd.Close()
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		list, err := pd.ListShards(ctx)
		for _, s := range list.GetShards() {
			all = append(all, s.Shard)
		}
		return err
	})
	return all, err
}

func shardAt(shards []*metapb.Shard, hash uint32) *metapb.Shard {
	for _, s := range shards {
		if s.Range.GetFirst() <= hash && hash <= s.Range.GetLast() {
			return s
		}
	}
	return nil
}

// hasNewLoss compares the shards' metadata from two points in time. It reports whether a recovery in between may have
// lost acknowledged writes.
func hasNewLoss(before, after []*metapb.Shard) bool {
	return slices.ContainsFunc(after, func(s *metapb.Shard) bool {
		return s.Formation.NewestLoss() > shardAt(before, s.Range.GetFirst()).GetFormation().NewestLoss()
	})
}

// showsReboots reports whether the stores must see a new boot ID after a power failure, as on real machines.
// That needs a special build of the store.
func (c *Config) showsReboots() bool {
	return c.Reboots || c.Changes || (c.Backups && slices.Contains(c.Faults, "power-failure"))
}

// reboot makes the store believe that its machine has rebooted, by changing the file from which it reads the
// machine's boot ID.
func (p *process) reboot(id uint64) error {
	return os.WriteFile(p.bootFile(), fmt.Append(nil, id), 0o600)
}

func (p *process) bootFile() string { return p.home + "-boot" }
