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

// StartAtStore is Start for a read that only one store can answer, whichever store leads the shard
// and even if the shard has split: a step of a cut, or a page of its pins.
func (d *Dispatcher) StartAtStore(
	ctx context.Context, store ident.StoreID, shard ident.ShardID, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response),
) {
	route := &routes.Route{
		Shard: shard, Epoch: &metapb.Epoch{}, Target: &kvpb.Target{Shard: uint64(shard)},
		Stores: []ident.StoreID{store}, Leader: store,
	}
	d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond, attempts: retry.Attempts{Kind: retry.AtStore, Route: route}})
}
