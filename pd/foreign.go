package pd

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// checkUnary refuses unary calls that are meant for another cluster.
func (s *Server) checkUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := s.checkCall(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

// checkStream refuses streams that are meant for another cluster.
func (s *Server) checkStream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if err := s.checkCall(in.Context(), info.FullMethod); err != nil {
		return err
	}
	return handle(srv, in)
}

func (s *Server) checkCall(ctx context.Context, method string) error {
	if method == pdpb.PD_OfferRecords_FullMethodName {
		// Do not check the caller's cluster ID. Stores call OfferRecords to restore a driver that has lost its data,
		// and such a driver no longer knows the right ID.
		return nil
	}
	if t := s.leading(); t != nil {
		return t.checkCaller(s.memberOf(ctx))
	}
	if needsLeader(method) {
		// This driver does not lead, so it cannot check the caller's cluster ID. Refuse the call right here. If that
		// were left to the handler, the driver could become the leader in between, and serve the call unchecked.
		return s.notLeader()
	}
	return nil
}

// checkStore refuses a store whose RegisterRequest has another cluster's ID. The general check of all calls misses a
// store that sends the ID only there.
//
// The error has the gRPC code Unavailable, which makes the store log the cause and try its next driver. The usual
// code from checkCaller would make such a store exit.
func (t *term) checkStore(identity *pdpb.RegisterRequest) error {
	err := t.checkCaller(client.Caller{Cluster: ident.ClusterID(identity.GetCluster()), Member: "store at " + identity.GetAddr()})
	if err != nil {
		return status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	return t.copies.checkCurrent()
}

// checkCaller refuses a caller of another cluster. If that caller is a store or a router, it is recorded so that
// cluster health can report it.
func (t *term) checkCaller(c client.Caller) error {
	if !t.cluster.ID.Conflicts(c.Cluster) {
		return nil
	}
	first := false
	if c.Member != "" {
		t.withView(func(v *cluster.View) { first = v.NoteForeignMember(c.Member, c.Cluster, time.Now()) })
	}
	if first {
		t.log.Warn("refused a member of another cluster; see miructl cluster health", "member", c.Member, "its_cluster", c.Cluster, "cluster", t.cluster.ID)
		t.routes.notify()
	}
	return (&client.ForeignError{Driver: t.cluster.ID, Caller: c.Cluster}).Refusal()
}

// checkNotLost fails if this driver may have lost its data, or has outdated records. It runs when a router asks for
// routes. The error sends the router to another driver, instead of letting it wait here for ever.
func (t *term) checkNotLost() error {
	var lost bool
	t.withView(func(v *cluster.View) { lost = v.MayHaveLostData() })
	if lost {
		return status.Error(codes.Unavailable, "this placement driver has no shards and has probably lost its data directory: see miructl cluster health")
	}
	return t.copies.checkCurrent()
}
