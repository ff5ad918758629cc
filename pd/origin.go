package pd

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
)

func (s *Server) originOf(ctx context.Context) client.Origin {
	direct := s.directOrigin(ctx)
	if len(metadata.ValueFromIncomingContext(ctx, client.ForwardedByKey)) == 0 {
		return direct
	}
	// The call was forwarded, so read the original caller from its header. Treat the call as anonymous if the
	// forwarder is not trusted, or if the header is missing.
	var o client.Origin
	if !direct.Trusted || json.Unmarshal([]byte(header(ctx, client.OriginKey)), &o) != nil {
		return client.Origin{Remote: direct.Remote}
	}
	o.Node = o.Node && direct.Node
	// Apply --tls-require-role to the original caller here, because the driver that forwarded the call may run
	// without that flag.
	if s.config.TLS.RequireRole && !o.Node {
		o.Trusted, o.User, o.TokenName = false, "", ""
	}
	return o
}

func (s *Server) directOrigin(ctx context.Context) client.Origin {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return client.Origin{}
	}
	sender, o := tlsconfig.PeerFrom(ctx), client.PeerOrigin(ctx)
	// Decide whether to trust the sender as a cluster process, which may read password hashes and act for users.
	// Always trust a node certificate.
	//
	// Without --tls-require-role, also trust a sender that passes the TLS checks, provided that it is on loopback or
	// --insecure is set. Such a sender could read and write etcd directly anyway.
	o.Trusted = sender.Node || (s.config.TLS.AdmitsAsNode(sender) && (s.config.Insecure || isLoopback(from.Addr)))
	if users := metadata.ValueFromIncomingContext(ctx, client.UserKey); o.Trusted && len(users) > 0 {
		// A router is calling on behalf of a client, so use the client's identity. If the client has no user name,
		// use the placeholder noUser. An empty name would give the call the router's own rights.
		o.User, o.Remote = cmp.Or(users[0], noUser), header(ctx, client.RemoteKey)+" via "+o.Remote
		o.TokenName = header(ctx, client.TokenNameKey)
	}
	return o
}

// noUser stands for a router's client that has no user name. No real user can have this name.
const noUser = "-"

// memberOf returns the cluster ID and the process name that the caller has sent. With --tls-require-role, the name is
// accepted only from a caller with a node certificate. This keeps ordinary clients from posing as stores or routers
// in cluster health.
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
