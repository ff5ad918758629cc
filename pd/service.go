package pd

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// service implements the gRPC services PD and Discovery. The handlers of its streams are in heartbeat.go, routers.go
// and watch.go.
type service struct {
	pdpb.UnimplementedPDServer
	pdpb.UnimplementedDiscoveryServer
	server *Server
}

func newService(s *Server, creds credentials.TransportCredentials) *grpc.Server {
	gate := untrusted.NewGate(untrusted.Config{Trust: s.trust})
	g := grpc.NewServer(
		grpc.Creds(creds),
		grpc.ChainUnaryInterceptor(s.internalUnary, s.forward.unary, s.floorUnary, s.checkUnary, s.authorizeUnary),
		grpc.ChainStreamInterceptor(gate.InterceptStream, s.internalStream, s.forward.stream, s.floorStream, s.checkStream, s.authorizeStream),
		grpc.MaxRecvMsgSize(maxMessageBytes),
		grpc.MaxSendMsgSize(maxMessageBytes),
		grpc.MaxHeaderListSize(untrusted.MaxHeaderBytes),
		// Send keepalive pings to detect a store or router that has vanished. Otherwise its stream would stay open,
		// and the driver would keep listing it.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
	)
	svc := &service{server: s}
	bounded := gate.Registrar(g)
	pdpb.RegisterPDServer(bounded, svc)
	pdpb.RegisterDiscoveryServer(bounded, svc)
	pdpb.RegisterPlacementServer(bounded, &admin{service: svc})
	pdpb.RegisterAccessServer(bounded, &accessService{service: svc})
	diagpb.RegisterDiagnosticsServer(bounded, s.telemetry.Pages())
	healthpb.RegisterHealthServer(bounded, grpchealth.NewServer())
	reflection.Register(g)
	return g
}

// The method "trust" chooses the resource limits for a caller. A node of the cluster gets high limits, and any other
// caller gets low ones.
//
// A password does not raise the limits, because only the leading driver could check it. The low limits are enough for
// administrators, whose calls are small.
func (s *Server) trust(ctx context.Context) untrusted.Trust {
	if s.config.TLS.AdmitsAsNode(tlsconfig.PeerFrom(ctx)) {
		return untrusted.Node
	}
	return untrusted.Unknown
}

// Register gives a new store its ID, or checks the identity of a known store. It returns the cluster's settings.
func (s *service) Register(ctx context.Context, req *pdpb.RegisterRequest) (*pdpb.RegisterResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	if err := t.checkStore(req); err != nil {
		return nil, err
	}
	store, err := t.register(ctx, req)
	if err != nil {
		return nil, s.statusOf(t, err)
	}
	resp := &pdpb.RegisterResponse{Cluster: uint64(t.cluster.ID), Store: store.Id, Settings: t.cluster.Settings}
	t.withView(func(v *cluster.View) {
		_, resp.Stores = v.Stores()
		resp.Stores = t.relocation.Confirmed(resp.Stores)
		// Tell the store the current durability settings. It is safe if they change right afterwards: the store is
		// already registered, so the change will wait for its confirmation.
		resp.Durability = v.Durability().Stored()
	})
	return resp, nil
}

func (t *term) register(ctx context.Context, req *pdpb.RegisterRequest) (meta.Store, error) {
	release, err := t.holdRegistry(ctx)
	if err != nil {
		return meta.Store{}, err
	}
	defer release()
	t.withView(func(v *cluster.View) { err = v.CheckLineage(req) })
	if err != nil {
		t.log.Warn("refused a store", "addr", req.Addr, "cause", err)
		return meta.Store{}, err
	}
	if err := t.checkRegistration(req); err != nil {
		return meta.Store{}, err
	}
	store, err := t.metaTerm.Admit(ctx, t.cluster.ID, req)
	if err != nil {
		var refusal meta.Refusal
		if errors.As(err, &refusal) {
			t.log.Warn("refused a store", "addr", req.Addr, "cause", err)
		}
		return meta.Store{}, err
	}
	t.withView(func(v *cluster.View) { v.Register(store.Store, uint64(store.Revision), time.Now()) })
	t.log.Info("store registered", "store", store.Id, "addr", store.Addr, "boot", store.Boot)
	t.routes.notify()
	t.instructions.notify()
	t.wakeCoordinator()
	return store, nil
}

// ClusterStatus returns a summary of the cluster's state and health.
func (s *service) ClusterStatus(ctx context.Context, _ *pdpb.ClusterStatusRequest) (*pdpb.ClusterStatusResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	return s.server.clusterStatus(ctx, t), nil
}

// ListStores returns the status of every store.
func (s *service) ListStores(context.Context, *pdpb.ListStoresRequest) (*pdpb.ListStoresResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	resp := &pdpb.ListStoresResponse{}
	t.withView(func(v *cluster.View) { resp.Stores = v.StoreStatuses(time.Now()) })
	return resp, nil
}

// ListShards returns the status of the requested shards.
func (s *service) ListShards(_ context.Context, req *pdpb.ListShardsRequest) (*pdpb.ListShardsResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	var ids []ident.ShardID
	for _, id := range req.Shards {
		ids = append(ids, ident.ShardID(id))
	}
	resp := &pdpb.ListShardsResponse{}
	t.withView(func(v *cluster.View) {
		now := time.Now()
		resp.Shards = v.ShardStatuses(ids, now)
		health.ExplainOutages(v.Inspect(now), resp.Shards)
	})
	return resp, nil
}

// Discover lists the cluster's placement drivers and routers. Every driver answers this call. If this driver does not
// lead, it gets the list of routers from the leader.
func (s *service) Discover(ctx context.Context, req *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	if t, err := s.leading(); err == nil {
		s.server.noteCertificates(ctx, req.GetCertificateIssues())
		s.server.noteProcess(ctx, req)
		resp := &pdpb.DiscoverResponse{Cluster: uint64(t.cluster.ID), BackupId: uint64(t.relocation.BackupID)}
		t.withView(func(v *cluster.View) {
			if member := s.server.memberOf(ctx).Member; member != "" {
				v.NoteForeignDrivers(member, req.GetForeignDrivers(), time.Now())
			}
			resp.Pds, resp.Routers = v.PDs(), v.Routers()
		})
		return resp, nil
	}
	e := s.server.election.Load()
	if e == nil {
		return nil, client.NotLeader("", "this placement driver has not reached etcd yet")
	}
	resp := &pdpb.DiscoverResponse{Pds: e.Addrs()}
	if known, err := s.askLeader(ctx); err == nil {
		resp.Cluster, resp.BackupId, resp.Routers = known.Cluster, known.BackupId, known.Routers
		s.server.passReportOn(ctx, req, ident.ClusterID(known.Cluster))
	}
	return resp, nil
}

// askLeader forwards a Discover call to the leading driver. It refuses a call that another driver has already
// forwarded. Without that check, two drivers could pass a call back and forth forever.
//
// askLeader reuses a long-lived connection, because opening a new one may take longer than the call's timeout.
func (s *service) askLeader(ctx context.Context) (*pdpb.DiscoverResponse, error) {
	conn, err := s.server.forward.leader()
	if err != nil {
		return nil, err
	}
	if conn == nil || header(ctx, client.ForwardedByKey) != "" {
		return nil, s.server.notLeader()
	}
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, client.ForwardedByKey, s.server.config.Name), time.Second)
	defer cancel()
	return pdpb.NewPDClient(conn).Discover(ctx, &pdpb.DiscoverRequest{}, grpc.WaitForReady(true))
}

// The method "leading" returns the state that only the leading driver has (the type "term"). If this driver does not
// lead, it returns a "not leader" error for the client.
func (s *service) leading() (*term, error) {
	if t := s.server.leading(); t != nil {
		return t, nil
	}
	return nil, s.server.notLeader()
}

// leading returns the current term. The result is nil if this driver does not lead.
func (s *Server) leading() *term {
	if t := s.term.Load(); t != nil && t.ctx.Err() == nil {
		return t
	}
	return nil
}

// notLeader returns the error with which a driver that does not lead refuses a call. The error names the leader if
// that is known.
func (s *Server) notLeader() error {
	if s.withoutQuorum() {
		return client.NotLeader("", s.histories.explainNoQuorum().Error())
	}
	if e := s.election.Load(); e != nil && e.Leader.Addr != "" && e.Leader.Addr != s.Addr() {
		return client.NotLeader(e.Leader.Addr, "this placement driver does not lead, the one at "+e.Leader.Addr+" does")
	}
	return client.NotLeader("", "no placement driver leads at the moment")
}

// statusOf returns the gRPC status for an error that occurred while this driver was the leader.
func (s *service) statusOf(t *term, err error) error {
	var refusal meta.Refusal
	var oldCopy *lineage.OldCopyError
	switch {
	case errors.As(err, &oldCopy):
		refused, detailErr := status.New(codes.FailedPrecondition, err.Error()+"; "+lineage.Remedy).WithDetails(oldCopy.Detail)
		if detailErr != nil {
			return detailErr
		}
		return refused.Err()
	case errors.As(err, &refusal):
		return status.Error(codes.FailedPrecondition, refusal.Error())
	case errors.Is(err, meta.ErrDeposed):
		t.end(err)
		return s.server.notLeader()
	case errors.Is(err, cluster.ErrSuperseded):
		return status.Error(codes.Aborted, err.Error())
	case client.TakingOver(err):
		return err
	}
	return status.Error(codes.Unavailable, err.Error())
}
