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

// splitAutomatically begins the splits that the scheduler chooses.
//
// It first records the current load, because the scheduler also considers past load. It records the load even while
// the setting split.auto is off, so that the history is ready when the setting is turned on.
func (c *coordinator) splitAutomatically(ctx context.Context) error {
	c.placing.history.Observe(c.placing.survey, c.placing.rules)
	for _, s := range schedule.Splits(c.input()) {
		_, err := c.beginSplit(ctx, s.Shard, cluster.SplitOrigin{By: schedule.SplitScheduler, Why: s.Why, Cut: s.Cut})
		// The scheduler has worked on a copy of the cluster's state. If a store's newer report rules the split out,
		// beginSplit refuses. Ignore that refusal: the scheduler decides again in its next run.
		if err != nil && !errors.As(err, new(meta.Refusal)) {
			return err
		}
	}
	return nil
}

// plannedSplits lists the automatic splits that would be due with the given input. An administrator sees this list
// when previewing a change to a setting.
func plannedSplits(in schedule.Input) (moves []*pdpb.PlannedMove) {
	for _, s := range schedule.DueSplits(in) {
		sh := in.Survey.Shard(s.Shard)
		moves = append(moves, &pdpb.PlannedMove{
			Shard: uint64(s.Shard), By: schedule.SplitScheduler, From: operation.Of(sh).String(), To: "two shards", Bytes: sh.Bytes, Why: s.Why,
		})
	}
	return moves
}
