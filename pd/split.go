package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/metapb"
)

// maySplit returns nil if a shard can be split now. Otherwise it returns a meta.Refusal with the reason.
func (c *coordinator) maySplit(id ident.ShardID, now time.Time) (err error) {
	if op := c.placing.controller.On(id); op != nil {
		return meta.Refuse("operation %d of %s is running for shard %v; wait for it, or `miructl op cancel %d`", op.Number, op.By, id, op.Number)
	}
	for _, r := range c.adminRequests() {
		if sh := c.placing.survey.Shard(id); r.Shard == id && sh != nil && !r.Granted(sh) {
			return meta.Refuse("a requested change of shard %v is pending; wait for it, or `miructl op cancel --shard %v`", id, id)
		}
	}
	c.withView(func(v *cluster.View) { err = v.MaySplit(id, now) })
	if err != nil {
		return meta.Refuse("%v", err)
	}
	return nil
}

// beginSplit begins to split a shard, and returns the shard's updated record. The request comes from an administrator
// or a scheduler. The split gets a number that identifies it in the list of operations. If the shard cannot be split
// now, the error is a meta.Refusal.
func (c *coordinator) beginSplit(ctx context.Context, id ident.ShardID, origin cluster.SplitOrigin) (*metapb.Shard, error) {
	if err := c.maySplit(id, time.Now()); err != nil {
		return nil, err
	}
	if err := c.reserveNumbers(ctx); err != nil {
		return nil, err
	}
	origin.Operation = c.placing.controller.NextNumber()
	var highest ident.ShardID
	c.withView(func(v *cluster.View) { highest = v.HighestShard() })
	first, err := c.metaTerm.ReserveShards(ctx, 2, highest)
	if err != nil {
		return nil, err
	}
	var step cluster.SplitStep
	c.withView(func(v *cluster.View) { step = v.BeginSplit(id, first, origin, time.Now()) })
	was := c.shards[id].Shard
	if err := c.writeSplit(ctx, step); err != nil {
		return nil, err
	}
	if was.Split != nil {
		c.replacedSplits = append(c.replacedSplits[max(0, len(c.replacedSplits)+1-maxReplacedSplits):], was)
	}
	// Refresh the schedulers' copy of the cluster state, so that they see the split and plan nothing else for the
	// shard.
	c.updateSurvey(time.Now())
	return step.Parent, nil
}

// advanceSplits moves each running split to its next step, if the split is ready for it, and records that step in
// etcd.
func (c *coordinator) advanceSplits(ctx context.Context) error {
	var steps []cluster.SplitStep
	c.withView(func(v *cluster.View) { steps = v.SplitSteps(time.Now()) })
	for _, step := range steps {
		if err := c.writeSplit(ctx, step); err != nil {
			return err
		}
	}
	c.withView(func(v *cluster.View) { c.placing.splitting = v.Splitting() })
	if c.placing.splitting {
		// Make every store's heartbeat stream check for new instructions to send. During a split, one store's
		// progress can produce an instruction for another store.
		c.instructions.notify()
	}
	return nil
}

func (c *coordinator) writeSplit(ctx context.Context, step cluster.SplitStep) error {
	resolved := func(next *metapb.Shard) meta.Resolved {
		return meta.Resolved{Shard: c.shards[ident.ShardID(next.Id)], Next: next}
	}
	parent := resolved(step.Parent)
	var children []meta.Resolved
	for _, child := range step.Children {
		children = append(children, resolved(child))
	}
	written, err := c.metaTerm.Split(ctx, parent, children)
	if err != nil {
		c.stale = true // The write may have reached etcd despite the error, so the cached records must be read again.
		return err
	}
	// Update the original shard and the new shards under one lock. Otherwise routers could be sent a routing table in
	// which some keys have no shard.
	c.withView(func(v *cluster.View) {
		for _, s := range written {
			c.recordShard(v, s)
		}
		c.placing.splitting = v.Splitting()
	})
	c.logSplit(parent.Shard.Shard, step.Parent)
	c.recordSplitEvent(step.Parent)
	c.notifyStreams()
	return nil
}

// logSplit compares a shard's old and new record. If the state of the shard's split has changed, it logs and counts
// the change.
func (c *coordinator) logSplit(was, is *metapb.Shard) {
	split := is.Split
	if split.GetState() == was.Split.GetState() {
		return
	}
	c.metrics.splits.count(split, time.Now())
	log := c.log.With("number", split.Operation, "shard", is.Id, "children", split.ChildIDs())
	switch split.State {
	case metapb.SplitState_SPLIT_STATE_BUILDING:
		c.metrics.operations.WithLabelValues(split.By, "begun").Inc()
		log.Info("split started", "by", split.By, "bytes", split.Bytes, "why", split.Why)
	case metapb.SplitState_SPLIT_STATE_READY:
		log.Info("split ready: all stores have copied the shard")
	case metapb.SplitState_SPLIT_STATE_ENDED:
		log.Info("a shard has split, and its children serve", "at", split.EndIndex)
	default:
		outcome := splitOutcome(split)
		c.metrics.operations.WithLabelValues(split.By, outcome.Outcome.String()).Inc()
		log.Info("split ended", "outcome", outcome.Message(), "after", time.Duration(split.EndedMs-split.BeganMs)*time.Millisecond)
	}
}

// splitOutcome describes a split that was completed or abandoned.
func splitOutcome(split *metapb.Split) operation.Record {
	switch {
	case split.Ended():
		return operation.Record{Outcome: operation.Done}
	case split.CancelReason == cancelled:
		return operation.Record{Outcome: operation.Cancelled, Reason: cancelled}
	}
	return operation.Record{Outcome: operation.GivenUp, Reason: split.CancelReason}
}
