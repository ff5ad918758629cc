package load_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// foreignRouter belongs to another cluster, which is open.
type foreignRouter struct {
	pdpb.UnimplementedDiscoveryServer
	loadpb.UnimplementedLoadServer

	gotCredentials, killed atomic.Bool
}

func (f *foreignRouter) serve(t *testing.T) (addr string) {
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if len(metadata.ValueFromIncomingContext(ctx, "authorization")) > 0 {
			f.gotCredentials.Store(true)
		}
		return handle(ctx, r)
	}))
	pdpb.RegisterDiscoveryServer(server, f)
	loadpb.RegisterLoadServer(server, f)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

func (f *foreignRouter) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	return &pdpb.DiscoverResponse{Cluster: 99}, nil
}

func (f *foreignRouter) KillClients(context.Context, *loadpb.KillClientsRequest) (*loadpb.KillClientsResponse, error) {
	f.killed.Store(true)
	return &loadpb.KillClientsResponse{Killed: 1, Coverage: &loadpb.Coverage{Answered: []*loadpb.Responder{{Instance: "foreign"}}}}, nil
}

func TestARouterOfAnotherClusterGetsNoCredentialsAndNoCall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two, foreign := livetest.OpenTwo(t, router.Config{}), &foreignRouter{}
		two.Placement.List(&pdpb.RouterReport{PeerAddr: foreign.serve(t)})
		two.AwaitRouters(3)

		r, err := two.LoadClient().KillClients(two.As("admin"), &loadpb.KillClientsRequest{Filter: &loadpb.ClientFilter{Protocol: "redis"}})
		if missing := r.GetCoverage().GetMissing(); len(missing) != 1 || !strings.Contains(missing[0].Why, "another cluster") {
			t.Errorf("%v, %v", r, err)
		}
		if foreign.gotCredentials.Load() || foreign.killed.Load() {
			t.Errorf("got credentials: %v, closed connections: %v", foreign.gotCredentials.Load(), foreign.killed.Load())
		}
	})
}

func TestTheCallerIsSparedIfTwoRoutersAdvertiseOneAddress(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	two.Placement.List(&pdpb.RouterReport{PeerAddr: two.A.Router.Addr()})
	two.AwaitRouters(3)

	r, err := two.LoadClient().KillClients(two.As("admin"), &loadpb.KillClientsRequest{Filter: &loadpb.ClientFilter{User: "admin"}})
	if missing := r.GetCoverage().GetMissing(); len(missing) != 1 || !strings.Contains(missing[0].Why, "its own --advertise-peer-addr") {
		t.Errorf("%v, %v", r, err)
	}
}

func TestAFilterOfANewerReleaseClosesNothing(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	redis := two.Redis(two.A, "ann")
	newer := &loadpb.ClientFilter{}
	newer.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, 100, protowire.BytesType), "value"))

	r, err := two.LoadClient().KillClients(two.As("admin"), &loadpb.KillClientsRequest{Filter: newer})
	if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_INVALID_ARGUMENT {
		t.Fatalf("%v, %v", r, err)
	}
	if got := redis.Do("ping"); got != "+PONG\r\n" {
		t.Error(got)
	}
}

func TestAUserThatOnlyANodeMayNameDoesNotBecomeTheAnonymousOne(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	anonymous := &pdpb.User{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleReadWrite}}
	two := livetest.OpenTwo(t, router.Config{TLS: ca.Node(t)}, anonymous)
	creds, err := ca.Client(t, "router").Client()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(two.A.Router.Addr(), callstream.DialOptions(creds)...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	forward := func(user string) (*loadpb.GetLoadResponse, error) {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "miruvor-forwarded-user-bin", user)
		return loadpb.NewLoadClient(conn).GetLoad(ctx, &loadpb.GetLoadRequest{Local: true})
	}
	waittest.UntilNil(t, "the router answers for an anonymous client", func() error {
		_, err := forward("")
		return err
	})
	if r, err := forward("ann"); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_UNAUTHENTICATED {
		t.Errorf("%v, %v", r, err)
	}
}
