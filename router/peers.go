package router

import (
	"cmp"
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// joinRouters connects this router to the others, through their gRPC ports.
func (r *Router) joinRouters() error {
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	r.mesh = pubsub.NewMesh(resp.NewHub(r.config.RedisMaxHeldBytes), pubsub.Config{
		Dial: func(addr string) (*grpc.ClientConn, error) {
			return dial.GRPC("passthrough:///"+addr, append(callstream.DialOptions(creds), r.config.Dial.Option())...)
		},
		IsNode:    r.isRouter,
		OnRefusal: func(ctx context.Context, cause string) { guard.From(ctx).AuditRefusal("forward", cause) },
		OnUsage:   r.guard.AcceptUsage,
		Log:       r.config.Log,
	})
	if r.config.RedisAddr == Off {
		r.mesh.Handle(eval.ServeOnlyClaims(&r.claims))
	}
	relaypb.RegisterRelayServer(r.grpc.Services(), relay{r.mesh})
	r.grpc.RegisterDiagnostics(r.readPage, creds)
	return nil
}

// isRouter reports whether the sender of a call counts as a router, which may publish and subscribe to every channel.
// Without a CA, nothing but its address tells it from a client.
func (r *Router) isRouter(ctx context.Context) bool {
	from, known := peer.FromContext(ctx)
	sender := tlsconfig.PeerFrom(ctx)
	return known && r.config.TLS.AdmitsAsNode(sender) && (sender.Verified || r.guard.TrustsAddress(from.Addr))
}

func (r *Router) readPage(ctx context.Context, req *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error) {
	return r.telemetry.Pages().Read(ctx, req)
}

// relay is the gRPC service that other routers call, for example to forward Pub/Sub messages. The embedded
// pubsub.Mesh handles the calls. The wrapper only marks their connections, so that the list of clients shows which
// ones come from routers.
type relay struct{ *pubsub.Mesh }

func (r relay) Forward(ctx context.Context, request *relaypb.ForwardRequest) (*relaypb.ForwardResponse, error) {
	response, err := r.Mesh.Forward(ctx, request)
	if err == nil {
		load.MarkRouter(ctx)
		if from, ok := peer.FromContext(ctx); ok {
			listen.SlotOf(from.Addr).ClaimForRouter()
		}
	}
	return response, err
}

// peerAddr is where other routers reach this one. A wildcard host is replaced by the address of
// the interface that leads to a placement driver.
func (c Config) peerAddr(ctx context.Context, bound string) string {
	addr := cmp.Or(c.AdvertisePeer, c.Advertise, bound)
	host, port, _ := net.SplitHostPort(addr)
	if !net.ParseIP(host).IsUnspecified() {
		return addr
	}
	dialer := net.Dialer{Timeout: time.Second}
	for _, driver := range c.PD {
		// Find the local IP address from which this machine reaches the placement driver. Dialing UDP makes the
		// kernel choose that address, but sends nothing.
		if conn, err := dialer.DialContext(ctx, "udp", driver); err == nil {
			host, _, _ = net.SplitHostPort(conn.LocalAddr().String())
			_ = conn.Close()
			break
		}
	}
	return net.JoinHostPort(host, port)
}
