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
	// A driver of an older release forwards calls without saying who made them. Such calls count as anonymous.
	var o client.Origin
	if !direct.Trusted || json.Unmarshal([]byte(header(ctx, client.OriginKey)), &o) != nil {
		return client.Origin{Remote: direct.Remote}
	}
	o.Node = o.Node && direct.Node
	// The follower that forwarded the call may run with less strict flags than this driver.
	if s.config.TLS.RequireRole && !o.Node {
		o.Trusted, o.User = false, ""
	}
	return o
}

func (s *Server) directOrigin(ctx context.Context) client.Origin {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return client.Origin{}
	}
	sender, o := tlsconfig.PeerFrom(ctx), client.PeerOrigin(ctx)
	// Trusting a sender without a node certificate adds no risk here. That happens only without --tls-require-role,
	// and such a sender can then also read and write etcd.
	o.Trusted = sender.Node || s.config.TLS.AdmitsAsNode(sender) && (s.config.Insecure || isLoopback(from.Addr))
	if users := metadata.ValueFromIncomingContext(ctx, client.UserKey); o.Trusted && len(users) > 0 {
		// A call that a router makes for a client never gets the router's rights, even if the client has no user
		// name.
		o.User, o.Remote = cmp.Or(users[0], noUser), header(ctx, client.RemoteKey)+" via "+o.Remote
	}
	return o
}

// noUser stands for a router's client that has no user name. No real user can have this name.
const noUser = "-"

// memberOf returns the caller's description of itself, as client.CallerOf does. With --tls-require-role, it drops the
// name of a caller without a node certificate, so that a client cannot pose as a store or router in cluster health.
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
