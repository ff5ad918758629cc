package router

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// LocalStore is a store in the router's process. The router may call it from any goroutine, also
// before the store has started and after it has stopped.
type LocalStore interface {
	// Identity returns the IDs of the cluster and the store, or zeros until the store knows them. The result changes
	// if the store is replaced.
	Identity() (ident.ClusterID, ident.StoreID)
	// Connect opens a stream without a socket, which lives until ctx ends.
	Connect(ctx context.Context) (callstream.Wire, error)
	// ReadNow answers a Get, Fetch or FetchNodes on the caller's goroutine. It returns nil if it cannot,
	// and the router then uses the stream.
	//
	// It must do little work, and wait for nothing, not even the disk: the goroutine may serve other clients,
	// and no deadline interrupts it. It neither changes nor retains the request. The router owns the response.
	ReadNow(r *kvpb.Request) *kvpb.Response
}
