package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// GrantStop implements pdpb.PlacementServer. It gives a store permission to stop, if that is safe. The coordinator
// runs one call at a time, so no other store can get permission between the safety check and the write to etcd.
func (a *admin) GrantStop(ctx context.Context, req *pdpb.GrantStopRequest) (*pdpb.GrantStopResponse, error) {
	resp := &pdpb.GrantStopResponse{}
	return resp, a.do(ctx, func(c *coordinator) error {
		grant, obstacle := c.checkStop(ident.StoreID(req.Store))
		if obstacle != nil {
			resp.Obstacle = obstacle.Error()
		}
		if grant.Store == 0 {
			return nil
		}
		resp.ForMs = uint64(cluster.StopGrantTime.Milliseconds())
		return c.storeStopGrant(ctx, grant)
	})
}

// ReleaseStop implements pdpb.PlacementServer.
func (a *admin) ReleaseStop(ctx context.Context, req *pdpb.ReleaseStopRequest) (*pdpb.ReleaseStopResponse, error) {
	return &pdpb.ReleaseStopResponse{}, a.do(ctx, func(c *coordinator) error {
		var holder ident.StoreID
		c.withView(func(v *cluster.View) { holder = v.StopHolder(time.Now()) })
		switch holder {
		case 0:
			return nil
		case ident.StoreID(req.Store):
			return c.storeStopGrant(ctx, cluster.StopGrant{})
		}
		return meta.Refuse("the grant to stop is held by store %v, not by store %d", holder, req.Store)
	})
}

// mayStop returns a sentence that says whether the store can safely be stopped now. Do not change the first words,
// because `miructl store ok-to-stop` parses them.
func (c *coordinator) mayStop(id ident.StoreID) string {
	if _, obstacle := c.checkStop(id); obstacle != nil {
		return "it must not be stopped now: " + obstacle.Error()
	}
	return "it can be stopped now, and every shard stays available"
}

func (c *coordinator) checkStop(id ident.StoreID) (grant cluster.StopGrant, obstacle error) {
	c.withView(func(v *cluster.View) { grant, obstacle = v.GrantStop(id, time.Now()) })
	return grant, obstacle
}

// storeStopGrant records that a store may be stopped. It writes this permission to etcd first, and then to the
// in-memory cluster.View. The etcd write may take effect despite an error. That is harmless, because the client gets
// the error and stops no store.
func (c *coordinator) storeStopGrant(ctx context.Context, grant cluster.StopGrant) error {
	if err := c.metaTerm.WriteStopGrant(ctx, meta.StopGrant(grant)); err != nil {
		return err
	}
	c.withView(func(v *cluster.View) { v.SetStopGrant(grant, time.Now()) })
	return nil
}

// loadStopGrant reads from etcd which store, if any, may be stopped. A previous leading driver may have granted that
// permission.
func (c *coordinator) loadStopGrant(ctx context.Context) error {
	grant, err := c.metaTerm.ReadStopGrant(ctx)
	if err != nil {
		return err
	}
	c.withView(func(v *cluster.View) { v.SetStopGrant(cluster.StopGrant(grant), time.Now()) })
	return nil
}
