package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ReplaceStore implements pdpb.PDServer. The coordinator serialises the calls, so no other
// replacement comes between the check and the write (R48).
func (s *service) ReplaceStore(ctx context.Context, req *pdpb.ReplaceStoreRequest) (*pdpb.ReplaceStoreResponse, error) {
	resp := &pdpb.ReplaceStoreResponse{}
	return resp, (&admin{service: s}).do(ctx, func(c *coordinator) error {
		var refusal, obstacle error
		c.withView(func(v *cluster.View) {
			replacements := cluster.ReplacementsIn(v)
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
			record.State = metapb.StoreState_STORE_STATE_REMOVED
			record.Replaced = true
			return nil
		})
	})
}

// CheckRebuilt implements pdpb.PDServer.
func (s *service) CheckRebuilt(_ context.Context, req *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	resp := &pdpb.CheckRebuiltResponse{}
	t.withView(func(v *cluster.View) {
		resp.Rebuilt = cluster.ReplacementsIn(v).Rebuilt(ident.StoreID(req.Store), time.Now())
	})
	return resp, nil
}
