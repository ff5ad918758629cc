package rpc

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// discovery lists the cluster's endpoints from the cached routes, so it also works while the
// placement driver is down.
type discovery struct {
	pdpb.UnimplementedDiscoveryServer
	cache *routes.Cache
	guard *guard.Guard
}

func (d *discovery) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	t := d.cache.Table()
	if t == nil {
		if cause := d.guard.Suspension(); cause != nil {
			return nil, status.Error(codes.Unavailable, cause.Error())
		}
		return nil, pd.NeverReached.Err("this router has not heard from a placement driver yet: is one running?")
	}
	return &pdpb.DiscoverResponse{Cluster: uint64(t.Cluster), Pds: t.PDs, Routers: t.Routers, BackupId: t.BackupID}, nil
}
