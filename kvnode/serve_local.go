package kvnode

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// These methods serve a router in the node's process. Any goroutine may call them, also before and after Run.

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

// ReadNow serves a read on the caller's goroutine. It returns nil if the read cannot be served in this way (see
// store.LocalReads).
func (n *Node) ReadNow(call *kvpb.Request) *kvpb.Response {
	if !n.serves() {
		return nil
	}
	return n.store.LocalReads.Read(call)
}

// serves reports whether the node serves requests. The check is an atomic load, so after a true result any goroutine
// may read the node's store and identity.
func (n *Node) serves() bool { return *n.phase.Load() == "" }
