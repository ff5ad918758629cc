package pd

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ReplaceStore implements pdpb.PDServer. A store with an unusable data directory calls it for permission to start
// over as a new, empty store. The driver checks that this is safe, and marks the old store as replaced in etcd. Calls
// run one at a time, so no other store is replaced between the check and the write (R48).
func (s *service) ReplaceStore(ctx context.Context, req *pdpb.ReplaceStoreRequest) (*pdpb.ReplaceStoreResponse, error) {
	resp := &pdpb.ReplaceStoreResponse{}
	return resp, (&admin{service: s}).do(ctx, func(c *coordinator) error {
		var refusal, obstacle error
		c.withView(func(v *cluster.View) {
			replacements := v.Replacements()
			if refusal = replacements.CheckCaller(req); refusal == nil {
				obstacle = replacements.Obstacle(req, time.Now())
			}
		})
		if refusal != nil {
			return meta.Refuse("%v", refusal)
		}
		if obstacle != nil {
			resp.Obstacle = obstacle.Error()
			return nil
		}
		c.log.Warn("replacing a store whose data directory is unusable", "store", req.Store, "addr", req.Addr, "cause", req.Cause)
		return c.changeStore(ctx, ident.StoreID(req.Store), func(record *metapb.Store) error {
			cluster.MarkReplaced(record, time.Now())
			return nil
		})
	})
}

// approveReplacement records an administrator's approval to replace a store whose data directory is unusable.
// Normally an empty store takes over automatically. Approval is needed if any store was replaced in the last 6 hours,
// because two failures suggest a common cause (R67).
func (c *coordinator) approveReplacement(id ident.StoreID, dryRun bool) (statement []string, err error) {
	c.withView(func(v *cluster.View) { err = v.Replacements().Approve(id, dryRun) })
	if err != nil {
		return nil, meta.Refuse("%v", err)
	}
	if !dryRun {
		c.log.Warn("an administrator approves the replacement of a store", "store", id)
	}
	return []string{
		fmt.Sprintf("store %v will be replaced by a new store at its address, once its shards are safe without it; keep it starting", id),
		"its files are set aside, and deleted only if the other stores are proven to hold their writes",
	}, nil
}

// CheckRebuilt implements pdpb.PDServer. A store that has started over with an empty data directory calls it to ask
// whether it may delete its old files.
func (s *service) CheckRebuilt(ctx context.Context, req *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error) {
	resp := &pdpb.CheckRebuiltResponse{}
	return resp, (&admin{service: s}).do(ctx, func(c *coordinator) error {
		c.withView(func(v *cluster.View) {
			resp.DeleteReason, resp.KeepReason = v.Replacements().JudgeFiles(req, c.placing.rules.DiskStop, time.Now())
		})
		return nil
	})
}
