package pd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SplitShard begins to split a shard at an administrator's request.
func (a *admin) SplitShard(ctx context.Context, req *pdpb.SplitShardRequest) (*pdpb.SplitShardResponse, error) {
	resp := &pdpb.SplitShardResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		// If a write to etcd had an unknown outcome (c.stale), reload the shards' records. This call may be a retry,
		// and that write may already have begun the split.
		if c.stale {
			if err := c.loadRecords(ctx); err != nil {
				return err
			}
		}
		record, err := c.splitOnRequest(ctx, req)
		if err != nil {
			return err
		}
		resp.Operator, resp.Statement = c.describedSplit(record), splitStatement(record)
		return nil
	})
	return resp, err
}

// splitOnRequest begins the split that an administrator has requested, and returns the new record of the shard being
// split. In a dry run it only returns the record that would be written.
func (c *coordinator) splitOnRequest(ctx context.Context, req *pdpb.SplitShardRequest) (record *metapb.Shard, err error) {
	id, now := ident.ShardID(req.Shard), time.Now()
	if was := c.shards[id].Shard; req.Nonce != 0 && was.GetSplit().GetNonce() == req.Nonce {
		return was, nil // This request has already begun the split, and is being retried after a lost response.
	}
	if err := c.maySplit(id, now); err != nil {
		return nil, err
	}
	origin := cluster.SplitOrigin{By: "admin", Why: "requested by an administrator", Nonce: req.Nonce}
	if req.DryRun {
		c.withView(func(v *cluster.View) { record = v.BeginSplit(id, 0, origin, now).Parent })
		return record, nil
	}
	return c.beginSplit(ctx, id, origin)
}

func splitStatement(parent *metapb.Shard) []string {
	split := parent.Split
	return []string{
		fmt.Sprintf("shard %d is replaced by two shards on the same stores, with the hashes %s and %s",
			parent.Id, hashesInWords(split.Children[0].Range), hashesInWords(split.Children[1].Range)),
		fmt.Sprintf("each store copies %s in the background, and needs that much more disk space until the split is done", humanize.IBytes(split.Bytes)),
		fmt.Sprintf("that takes at least %v at the default --snapshot-bytes-per-second", copyTime(split.Bytes)),
		"the shard serves meanwhile, and its requests wait for a moment at the end",
		"the split can be cancelled until then, and cannot be undone afterwards",
	}
}

// copyTime estimates the least time that a store needs to copy a shard's data for a split. Stores limit the speed of
// such copies, but do not report their limit. So copyTime assumes the default.
func copyTime(bytes uint64) time.Duration {
	const bytesPerSecond = 64 << 20
	return time.Duration(max(1, bytes/bytesPerSecond)) * time.Second
}

func hashesInWords(r *metapb.HashRange) string { return fmt.Sprintf("%08x-%08x", r.First, r.Last) }

// describedSplit converts a shard's split to a pdpb.Operator, the form in which the API shows operations. If the
// split is only a dry run, its operation number is zero, and the result shows no progress.
func (c *coordinator) describedSplit(parent *metapb.Shard) *pdpb.Operator {
	split := parent.Split
	o := &pdpb.Operator{
		Number: split.Operation, Shard: parent.Id, By: split.By, Why: split.Why,
		From: fmt.Sprintf("shard %d", parent.Id), To: "two shards", Steps: cluster.SplitStepNames(), BytesTotal: split.Bytes,
	}
	if o.Number == 0 {
		return o
	}
	o.BeganMs, o.Children = split.BeganMs, split.ChildIDs()
	o.To = fmt.Sprintf("shards %d and %d", o.Children[0], o.Children[1])
	if split.EndedMs != 0 {
		o.EndedMs, o.Outcome = split.EndedMs, splitOutcome(split).Message()
		return o
	}
	var p *pdpb.SplitProgress
	c.withView(func(v *cluster.View) { p = v.SplitProgress(ident.ShardID(parent.Id), time.Now()) })
	o.Step, o.Waits = p.GetStep(), p.GetWaits()
	o.BytesDone, o.BytesRate, o.LeftMs = p.GetBytesDone(), p.GetBytesRate(), p.GetLeftMs()
	return o
}

// splitRecords lists all known split attempts in the cluster. Each element is the record of the shard being split,
// and its field Split describes the attempt.
func (c *coordinator) splitRecords() (all []*metapb.Shard) {
	c.withView(func(v *cluster.View) { all = v.SplitRecords() })
	return append(all, c.replacedSplits...)
}

// addSplits adds the running and finished splits to a list of operations. The last argument is the maximum number of
// finished operations to list. Unlike other operations, splits are stored in etcd, so a newly elected driver still
// lists them.
func (c *coordinator) addSplits(resp *pdpb.ListOperatorsResponse, history int) {
	for _, parent := range c.splitRecords() {
		if parent.Split.EndedMs == 0 {
			resp.Running = append(resp.Running, c.describedSplit(parent))
		} else if history > 0 {
			resp.History = append(resp.History, c.describedSplit(parent))
		}
	}
	slices.SortStableFunc(resp.Running, func(a, b *pdpb.Operator) int { return cmp.Compare(a.Number, b.Number) })
	slices.SortStableFunc(resp.History, func(a, b *pdpb.Operator) int { return cmp.Compare(b.EndedMs, a.EndedMs) })
	resp.History = resp.History[:min(history, len(resp.History))]
}

// cancelSplit cancels a split, which the request identifies by its operation number or by its shard. It returns false
// if no such split is running. As an exception, it returns true for the number of an already cancelled split, so that
// a retry succeeds.
func (c *coordinator) cancelSplit(ctx context.Context, req *pdpb.CancelOperatorRequest) (found bool, err error) {
	all := c.splitRecords()
	i := slices.IndexFunc(all, func(parent *metapb.Shard) bool {
		if req.Number != 0 {
			return parent.Split.Operation == req.Number
		}
		return parent.Id == req.Shard && parent.Split.EndedMs == 0
	})
	if i < 0 {
		return false, nil
	}
	if split := all[i].Split; split.EndedMs != 0 {
		// The split has already ended. If it was cancelled, report success, because this call may be a retry after a
		// lost response. Otherwise report that no running split was found.
		return splitOutcome(split).Outcome == operation.Cancelled, nil
	}
	var next *metapb.Shard
	c.withView(func(v *cluster.View) { next, err = v.CancelSplit(ident.ShardID(all[i].Id), cancelled, time.Now()) })
	if err != nil {
		return true, meta.Refuse("%v", err)
	}
	if err := c.writeSplit(ctx, cluster.SplitStep{Parent: next}); err != nil {
		return true, err
	}
	c.updateSurvey(time.Now())
	return true, nil
}
