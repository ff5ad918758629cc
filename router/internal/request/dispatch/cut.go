package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// StartAtStore is like Start, but always sends the read to the given store, even after a leader change or a split. It
// is used to read a cut. Each shard's snapshot exists on only one store.
func (d *Dispatcher) StartAtStore(
	ctx context.Context, store ident.StoreID, shard ident.ShardID, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response),
) {
	route := &routes.Route{
		Shard: shard, Epoch: &metapb.Epoch{}, Target: &kvpb.Target{Shard: uint64(shard)},
		Stores: []ident.StoreID{store}, Leader: store,
	}
	d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond, attempts: retry.Attempts{Kind: retry.AtStore, Route: route}})
}
