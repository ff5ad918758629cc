package pd

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
)

// Metadata keys.
const (
	originKey        = "miruvor-origin-bin"
	authorizationKey = "authorization"
)

// origin is what the first driver that receives a call knows about its sender. A follower sends
// it along with a forwarded call, which must not gain the follower's own rights.
type origin struct {
	Remote string `json:"remote"`
	// Node: the sender has the certificate of a cluster process.
	Node bool `json:"node"`
	// Trusted: the sender counts as a cluster process. It may read hashes and name users.
	Trusted bool `json:"trusted"`
	// Certificate is a client's verified certificate.
	Certificate []byte `json:"certificate"`
	// User is the user for which a trusted sender acts.
	User string `json:"user"`
}

func (s *Server) originOf(ctx context.Context) origin {
	direct := s.directOrigin(ctx)
	if len(metadata.ValueFromIncomingContext(ctx, forwardedBy)) == 0 {
		return direct
	}
	// A follower of an older release sends no origin, so its calls are anonymous.
	var o origin
	if !direct.Trusted || json.Unmarshal([]byte(header(ctx, originKey)), &o) != nil {
		return origin{Remote: direct.Remote}
	}
	o.Node = o.Node && direct.Node
	if s.config.TLS.RequireRole && !o.Node { // the follower's flags may be laxer
		o.Trusted, o.User = false, ""
	}
	return o
}

func (s *Server) directOrigin(ctx context.Context) origin {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return origin{}
	}
	sender := tlsconfig.PeerFrom(ctx)
	o := origin{Remote: from.Addr.String(), Node: sender.Node}
	// Without required roles, a sender that passes this test can also read and write etcd.
	o.Trusted = sender.Node || s.config.TLS.AdmitsAsNode(sender) && (s.config.Insecure || isLoopback(from.Addr))
	if info, ok := from.AuthInfo.(credentials.TLSInfo); ok && sender.Verified && !sender.Node {
		o.Certificate = info.State.PeerCertificates[0].Raw
	}
	if users := metadata.ValueFromIncomingContext(ctx, client.UserKey); o.Trusted && len(users) > 0 {
		// A router's client does not get the router's rights, even if it has no name.
		o.User, o.Remote = cmp.Or(users[0], noUser), header(ctx, client.RemoteKey)+" via "+o.Remote
	}
	return o
}

// noUser is not a valid name.
const noUser = "-"

// withOrigin prepares an incoming call's context for forwarding.
func (s *Server) withOrigin(ctx context.Context) context.Context {
	encoded, _ := json.Marshal(s.originOf(ctx)) // cannot fail for these types
	return metadata.AppendToOutgoingContext(ctx, originKey, string(encoded), authorizationKey, header(ctx, authorizationKey))
}

// memberOf is client.CallerOf, but a client cannot pose as a store or router in cluster health.
func (s *Server) memberOf(ctx context.Context) client.Caller {
	c := client.CallerOf(ctx)
	if s.config.TLS.RequireRole && !s.originOf(ctx).Node {
		c.Member = ""
	}
	return c
}

func header(ctx context.Context, key string) string {
	return cmp.Or(metadata.ValueFromIncomingContext(ctx, key)...)
}

func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
