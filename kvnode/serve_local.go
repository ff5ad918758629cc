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

// Connect opens a stream that has all the bounds of one over a socket. It lives until ctx ends.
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

// ReadNow serves a read on the caller's goroutine, or returns nil. See store.LocalReads.
func (n *Node) ReadNow(call *kvpb.Request) *kvpb.Response {
	if !n.serves() {
		return nil
	}
	return n.store.LocalReads.Read(call)
}

// serves also makes the node's store and identity visible to the caller.
func (n *Node) serves() bool { return *n.phase.Load() == "" }
