package client

import (
	"cmp"
	"context"
	"encoding/json"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Metadata keys of a forwarded call.
const (
	// ForwardedByKey marks a call as forwarded. Such a call gets none of the forwarder's own rights. It is also not
	// forwarded again, which prevents a loop between two drivers that take each other for the leader.
	ForwardedByKey   = "miruvor-forwarded-by"
	OriginKey        = "miruvor-origin-bin"
	AuthorizationKey = "authorization"
)

// Origin describes the sender of a call, as seen by the first driver or router that received the call. The leader
// trusts this description only if a process of the cluster has forwarded it.
type Origin struct {
	Remote string `json:"remote"`
	// Node is set if the sender has the certificate of a cluster process.
	Node bool `json:"node"`
	// Trusted is set if the sender counts as a cluster process. It may then read password hashes, and act for users.
	Trusted bool `json:"trusted"`
	// Certificate is a client's verified certificate.
	Certificate []byte `json:"certificate"`
	// User is set if a trusted sender, such as a router, makes the call on behalf of this user.
	User string `json:"user"`
	// TokenName names the token with which User has logged in at that sender.
	TokenName string `json:"token_name,omitempty"`
}

// PeerOrigin describes the sender of an incoming call from the connection alone: its address and certificate. It
// never sets the field Trusted.
func PeerOrigin(ctx context.Context) Origin {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return Origin{}
	}
	sender := tlsconfig.PeerFrom(ctx)
	o := Origin{Remote: from.Addr.String(), Node: sender.Node}
	if info, ok := from.AuthInfo.(credentials.TLSInfo); ok && sender.Verified && !sender.Node {
		o.Certificate = info.State.PeerCertificates[0].Raw
	}
	return o
}

// Forwarded returns the context with which to forward an incoming call. The context carries the original sender's
// identity and credentials. The argument "by" names the forwarding process.
func (o Origin) Forwarded(ctx context.Context, by string) context.Context {
	encoded, _ := json.Marshal(o) // cannot fail for these types
	authorization := cmp.Or(metadata.ValueFromIncomingContext(ctx, AuthorizationKey)...)
	return metadata.AppendToOutgoingContext(withCallID(ctx, CallID(ctx)), ForwardedByKey, by, OriginKey, string(encoded), AuthorizationKey, authorization)
}

// Forward passes an incoming call on to the leading driver. That driver authenticates and authorizes the original
// sender, as if the sender had called directly. Forward goes through the list of drivers only once, and leaves
// retries to the sender. The error is a gRPC status for the sender.
func (c *Client) Forward(ctx context.Context, method string, req, resp proto.Message) error {
	if own, meant := c.caller().Cluster, CallerOf(ctx).Cluster; own.Conflicts(meant) {
		return (&ForeignError{Driver: own, Caller: meant}).Refusal()
	}
	err := c.round(PeerOrigin(ctx).Forwarded(ctx, "router"), func(ctx context.Context, at endpoint) error {
		err := at.conn.Invoke(ctx, method, req, resp)
		if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Canceled {
			// Try this endpoint last from now on. Its machine may be dead, which gRPC does not notice until a
			// keepalive fails.
			c.mu.Lock()
			c.silent = at.addr
			c.mu.Unlock()
		}
		return cmp.Or(err, c.caller().checkResponse(resp))
	})
	switch {
	case err == nil, Refused(err), TakingOver(err):
		return err
	case Answered(err):
		return NotLeader("", "the router finds no leading placement driver ("+err.Error()+")")
	}
	return NoneReached.Err("the router reaches no placement driver (" + err.Error() + ")")
}

// NotLeader returns the error for a call that only the leading placement driver can serve. The argument leader is
// that driver's address, or empty if the address is unknown.
func NotLeader(leader, text string) error {
	st, err := status.New(codes.FailedPrecondition, text).WithDetails(&pdpb.LeaderHint{Addr: leader})
	if err != nil {
		return status.Error(codes.Unavailable, text)
	}
	return st.Err()
}
