package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// splitAutomatically begins the splits that the scheduler wants. It observes the load even while split.auto is off.
// When that setting is turned on, the scheduler thus need not wait, and already knows the last day's scans.
func (c *coordinator) splitAutomatically(ctx context.Context) error {
	c.placing.history.Observe(c.placing.snapshot, c.placing.rules)
	for _, s := range schedule.Splits(c.input()) {
		_, err := c.beginSplit(ctx, s.Shard, cluster.SplitOrigin{By: schedule.SplitScheduler, Why: s.Why, Cut: s.Cut})
		// A refusal means that a store's report has changed the view since the decision. The next pass decides again.
		if err != nil && !errors.As(err, new(meta.Refusal)) {
			return err
		}
	}
	return nil
}

// plannedSplits lists the automatic splits that are due. The list is shown when an administrator previews the change
// of a setting.
func plannedSplits(in schedule.Input) (moves []*pdpb.PlannedMove) {
	for _, s := range schedule.DueSplits(in) {
		sh := in.Snapshot.Shard(s.Shard)
		moves = append(moves, &pdpb.PlannedMove{
			Shard: uint64(s.Shard), By: schedule.SplitScheduler, From: operation.Of(sh).String(), To: "two shards", Bytes: sh.Bytes, Why: s.Why,
		})
	}
	return moves
}
