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
	// Connect opens an in-process stream to the store, without using a socket. The stream stays open until ctx ends.
	Connect(ctx context.Context) (callstream.Wire, error)
	// ReadNow answers a Get, Fetch or FetchNodes on the caller's goroutine. If it cannot, it returns nil, and the
	// router sends the request over a stream from Connect instead.
	//
	// ReadNow must do little work, and wait for nothing, not even the disk: the goroutine may serve other clients,
	// and no deadline interrupts it. It neither changes nor retains the request. The router owns the response.
	ReadNow(r *kvpb.Request) *kvpb.Response
}
