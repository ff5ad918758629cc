package kvnode

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// The methods in this file serve a router that runs in the same process as the node. Any goroutine may call them,
// even before Node.Run has started or after it has returned.

// Identity returns the IDs of the cluster and the store, or zeros while the node does not serve.
func (n *Node) Identity() (ident.ClusterID, ident.StoreID) {
	if !n.serves() {
		return 0, 0
	}
	return ident.ClusterID(n.local.Identity.Cluster), ident.StoreID(n.local.Identity.Store)
}

// Connect opens an in-process stream, with the same limits as a stream over a socket. It lives until ctx ends.
func (n *Node) Connect(ctx context.Context) (callstream.Wire, error) {
	if !n.serves() {
		return nil, errors.New("the store in this process is starting or stopping")
	}
	server := &shardsServer{node: n}
	serving, err := server.accept()
	if err != nil {
		return nil, err
	}
	return serving.Connect(ctx), nil
}

// ReadNow serves a read directly on the caller's goroutine, for a router in the same process. It returns nil if that
// is not possible, and the router must then send a normal request. store.LocalReads has the conditions.
func (n *Node) ReadNow(call *kvpb.Request) *kvpb.Response {
	if !n.serves() {
		return nil
	}
	return n.store.LocalReads.Read(call)
}

// serves reports whether the node is serving requests, which an empty n.phase indicates. The node sets up its store
// and identity before it empties n.phase. So if serves returns true, the caller may read them without a lock.
func (n *Node) serves() bool { return *n.phase.Load() == "" }
