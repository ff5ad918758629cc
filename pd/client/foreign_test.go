package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// namedPD names its cluster in its responses. It checks the caller's cluster only when a router attaches.
type namedPD struct {
	pdpb.UnimplementedPDServer
	cluster uint64
	routers atomic.Int32 // attached now
}

func serve(t *testing.T, pd pdpb.PDServer) string {
	t.Helper()
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer()
	pdpb.RegisterPDServer(g, pd)
	go g.Serve(l)
	t.Cleanup(g.Stop)
	return l.Addr().String()
}

func (p *namedPD) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	return &pdpb.DiscoverResponse{Cluster: p.cluster}, nil
}

func (p *namedPD) ClusterStatus(context.Context, *pdpb.ClusterStatusRequest) (*pdpb.ClusterStatusResponse, error) {
	return &pdpb.ClusterStatusResponse{Cluster: p.cluster}, nil
}

func (p *namedPD) Register(context.Context, *pdpb.RegisterRequest) (*pdpb.RegisterResponse, error) {
	return nil, status.Errorf(codes.FailedPrecondition, "refused by cluster %d", p.cluster)
}

func (p *namedPD) Heartbeat(pdpb.PD_HeartbeatServer) error {
	return status.Errorf(codes.FailedPrecondition, "refused by cluster %d", p.cluster)
}

func (p *namedPD) WatchRoutes(_ *pdpb.WatchRoutesRequest, stream pdpb.PD_WatchRoutesServer) error {
	return stream.Send(&pdpb.RouteUpdate{Cluster: p.cluster, Full: true, Routes: []*pdpb.Route{{Shard: 1}}})
}

func (p *namedPD) AttachRouter(stream pdpb.PD_AttachRouterServer) error {
	if own, meant := ident.ClusterID(p.cluster), CallerOf(stream.Context()).Cluster; own.Conflicts(meant) {
		return (&ForeignError{Driver: own, Caller: meant}).Refusal()
	}
	p.routers.Add(1)
	defer p.routers.Add(-1)
	stream.Send(&pdpb.RouterAck{})
	<-stream.Context().Done()
	return nil
}

func TestAMemberAcceptsResponsesAndRefusalsOnlyFromItsCluster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		addrs := []string{serve(t, &namedPD{cluster: 2}), serve(t, pdpb.UnimplementedPDServer{}), serve(t, &namedPD{cluster: 1})}
		member := func() *Client {
			c := open(t, nil, addrs...)
			c.options.Member = "store"
			c.Bind(1)
			return c
		}
		_, registered := member().Register(t.Context(), &pdpb.RegisterRequest{})
		for _, err := range []error{registered, member().Heartbeat(t.Context(), Heartbeat{})} {
			if !Refused(err) || !strings.Contains(err.Error(), "refused by cluster 1") {
				t.Errorf("got %v, want the refusal of cluster 1", err)
			}
		}
		if s, err := member().ClusterStatus(t.Context()); s.GetCluster() != 1 {
			t.Errorf("status: %v, %v", s, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var from uint64
		err := member().WatchRoutes(ctx, func(u *pdpb.RouteUpdate) {
			from = u.Cluster
			cancel()
		})
		if from != 1 {
			t.Errorf("got routes of cluster %d, then %v", from, err)
		}
	})
}

func TestARouterLeavesAForeignDriverOnceItKnowsItsCluster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		foreign, own := &namedPD{cluster: 2}, &namedPD{cluster: 1}
		c := open(t, nil, serve(t, foreign), serve(t, own))
		c.options.Member = "router"
		go c.AttachRouter(t.Context(), &pdpb.RouterReport{})
		waittest.Until(t, "the first driver lists the router", func() bool { return foreign.routers.Load() == 1 })
		c.Bind(1)
		waittest.Until(t, "only its own driver lists it", func() bool { return foreign.routers.Load() == 0 && own.routers.Load() == 1 })
	})
}

func TestAToolThatFindsOnlyForeignDriversIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := open(t, nil, serve(t, &namedPD{cluster: 2}))
		c.Bind(1)
		_, err := c.ClusterStatus(t.Context())
		if !Refused(err) || !strings.Contains(err.Error(), "cluster 0000000000000002, not to cluster 0000000000000001") {
			t.Errorf("got %v", err)
		}
	})
}
