package pd

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ListOperators implements pdpb.PlacementServer.
func (a *admin) ListOperators(ctx context.Context, req *pdpb.ListOperatorsRequest) (*pdpb.ListOperatorsResponse, error) {
	resp := &pdpb.ListOperatorsResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		for _, op := range c.placing.controller.Running() {
			resp.Running = append(resp.Running, c.described(op, c.placing.survey.Shard(op.Shard)))
		}
		for i, r := range c.placing.controller.History() {
			if i == int(req.History) {
				break
			}
			op := c.described(r.Operation, nil)
			op.EndedMs = r.Ended.UnixMilli()
			op.Outcome = r.Message()
			op.Waits = ""
			resp.History = append(resp.History, op)
		}
		c.addSplits(resp, int(req.History))
		resp.Wishes = c.placing.config.Wishes
		resp.Drains = c.drained()
		return nil
	})
	return resp, err
}

// described returns the API message that describes an operation and its progress. The argument sh is nil if the
// operation has ended.
func (c *coordinator) described(op *operation.Operation, sh *cluster.ShardInfo) *pdpb.Operator {
	o := &pdpb.Operator{
		Number: op.Number, Shard: uint64(op.Shard), By: op.By, Why: op.Why,
		From: op.From.String(), To: op.To.String(),
	}
	if !op.Began.IsZero() {
		o.BeganMs = op.Began.UnixMilli()
	}
	for _, s := range op.Steps {
		o.Steps = append(o.Steps, s.String())
	}
	if op.Moves() {
		o.BytesTotal = op.Bytes
	}
	if sh == nil || len(op.Steps) == 0 {
		return o
	}
	step, _, waits := op.Step()
	o.Step, o.Waits = uint32(step), waits
	if !op.Moves() || op.Number == 0 {
		return o
	}
	o.BytesDone = min(op.Received(sh), o.BytesTotal)
	if took := time.Since(op.Began); took > time.Second && o.BytesDone > 0 && op.Advances(c.placing.survey.At) {
		o.BytesRate = uint64(float64(o.BytesDone) / took.Seconds())
		o.LeftMs = uint64(1000 * float64(o.BytesTotal-o.BytesDone) / max(1, float64(o.BytesRate)))
	}
	return o
}

// cancelled is the reason recorded for `miructl op cancel`.
const cancelled = "by an administrator"

// CancelOperator implements pdpb.PlacementServer. It first drops the administrator's stored request for the shard,
// because that request would otherwise start another operation.
func (a *admin) CancelOperator(ctx context.Context, req *pdpb.CancelOperatorRequest) (*pdpb.CancelOperatorResponse, error) {
	return &pdpb.CancelOperatorResponse{}, a.do(ctx, func(c *coordinator) error {
		if found, err := c.cancelSplit(ctx, req); found {
			return err
		}
		if c.shards[ident.ShardID(req.Shard)].GetSplit().Ended() {
			return c.noShard(req.Shard)
		}
		op, shard := c.placing.controller.On(ident.ShardID(req.Shard)), req.Shard
		if req.Number != 0 {
			running := c.placing.controller.Running()
			i := slices.IndexFunc(running, func(op *operation.Operation) bool { return op.Number == req.Number })
			ended := slices.ContainsFunc(c.placing.controller.History(), func(r operation.Record) bool { return r.Operation.Number == req.Number })
			switch {
			case i >= 0:
				op, shard = running[i], uint64(running[i].Shard)
			case c.placing.controller.Cancelled(req.Number, cancelled):
				return nil // The operation is already cancelled, so this call is a retry after a lost response.
			case ended || shard == 0:
				return meta.Refuse("operation %d is not running: miructl op ls shows those that are", req.Number)
			case op != nil && op.By != "admin":
				// Leave the shard's current operation running, because the caller cannot mean it. The caller has
				// given an unknown operation number, perhaps from a previous leading driver. Only an administrator's
				// operations survive a change of leader, and this operation was started automatically.
				op = nil
			}
		}
		if err := c.dropRequests(ctx, shard); err != nil || op == nil {
			return err
		}
		r, err := c.placing.controller.Cancel(op.Number, cancelled, time.Now())
		if err != nil {
			return meta.Refuse("%v", err)
		}
		c.logEnd(r)
		return nil
	})
}
