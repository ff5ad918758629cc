package backend

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// LocalStore is the part of router.LocalStore that replaces a socket.
type LocalStore interface {
	Identity() (ident.ClusterID, ident.StoreID)
	Connect(ctx context.Context) (callstream.Wire, error)
}

// open returns a direct connection to the store. The argument local is the store in this process, and may be nil.
func (s *store) open(ctx context.Context, local LocalStore) (callstream.Wire, error) {
	if s.is(local) {
		return local.Connect(ctx)
	}
	dialed, hangUp := context.WithCancel(ctx)
	context.AfterFunc(ctx, hangUp)
	wire, err := kvpb.NewShardsClient(s.caller).Serve(dialed)
	if s.is(local) { // the local store may have started during the dial
		hangUp()
		return local.Connect(ctx)
	}
	return wire, err
}

func (s *store) is(local LocalStore) bool {
	if local == nil {
		return false
	}
	cluster, id := local.Identity()
	return id == s.id && cluster == s.caller.Cluster
}
