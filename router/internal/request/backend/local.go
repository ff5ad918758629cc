package backend

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// LocalStore lets the pool connect to a store in the same process without a socket. It is a subset of
// router.LocalStore.
type LocalStore interface {
	Identity() (ident.ClusterID, ident.StoreID)
	Connect(ctx context.Context) (callstream.Wire, error)
}

// open returns a direct connection to the store. The argument "local" is the store in this process, and may be nil.
func (s *store) open(ctx context.Context, local LocalStore) (callstream.Wire, error) {
	if s.is(local) {
		return local.Connect(ctx)
	}
	dialed, hangUp := context.WithCancel(ctx)
	context.AfterFunc(ctx, hangUp)
	wire, err := kvpb.NewShardsClient(s.caller).Serve(dialed)
	// Check again whether s is the store in this process, which may have started during the dial. If so, replace the
	// socket with an in-process connection.
	if s.is(local) {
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
