package simtest

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// localStore is in the routers' processes in every fourth seed. Its reads end before Start returns, and
// overtake all requests on the network.
type localStore struct {
	network *network
	routes  *routes.Cache
}

func (l localStore) Identity() (ident.ClusterID, ident.StoreID) {
	seed := l.network.world.seed
	if seed%4 != 1 {
		return 0, 0
	}
	return l.routes.Cluster(), ident.StoreID(1 + seed/12%stores)
}

func (l localStore) ReadNow(r *kvpb.Request) *kvpb.Response {
	w := l.network.world
	if l.network.dead.Load() || w.odds(5) {
		return nil
	}
	_, store := l.Identity()
	response := w.answer(store, r)
	if response.GetError() != nil {
		return nil
	}
	w.count("local read")
	return response
}
