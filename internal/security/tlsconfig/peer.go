package tlsconfig

import (
	"context"
	"crypto/tls"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// NodeName is the common name that marks a certificate as that of a store, router or placement driver. The common
// name is used for this because every issuer can set it and etcd can check it.
const NodeName = "miruvor-node"

// Peer is what a certificate proves about the other end of a connection. It is zero if that end has no verified
// certificate.
type Peer struct {
	Verified bool   // a trusted CA has signed the peer's certificate
	Node     bool   // the peer is a store, router or placement driver
	User     string // the certificate's common name; empty if Node is true
}

// PeerOf identifies the peer after a handshake. The state may be nil.
func PeerOf(state *tls.ConnectionState) Peer {
	if state == nil || len(state.VerifiedChains) == 0 {
		return Peer{}
	}
	if name := state.VerifiedChains[0][0].Subject.CommonName; name != NodeName {
		return Peer{Verified: true, User: name}
	}
	return Peer{Verified: true, Node: true}
}

// PeerFrom identifies the caller of a gRPC method.
func PeerFrom(ctx context.Context) Peer {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return PeerOf(&info.State)
		}
	}
	return Peer{}
}

// AdmitsAsNode reports whether a peer may make the cluster's internal calls. If no CA is configured, every peer may.
func (f Files) AdmitsAsNode(p Peer) bool {
	if f.RequireRole {
		return p.Node
	}
	return p.Verified || f.CA == ""
}

func (f Files) verifyRole(state tls.ConnectionState) error {
	if p := PeerOf(&state); f.RequireRole && !p.Node {
		return fmt.Errorf("the peer's certificate has the common name %q, and --tls-require-role accepts only %s", p.User, NodeName)
	}
	return nil
}
