package rpc

import (
	"context"
	"path"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// adminProxy forwards the calls of miructl to the placement driver, so that one router's address is enough to
// administer a cluster.
//
// A forwarded call carries the client's credentials, and never has the router's rights. The driver authenticates,
// authorizes and audits the call. Still, the router checks the client before forwarding, for two reasons:
//   - Unauthenticated clients must not use up the driver's time.
//   - With authentication off, a firewall may be the driver's only protection. The router must not open a way around
//     it.
//
// The router can decline to forward a call with the code Unimplemented. miructl then contacts the drivers directly.
type adminProxy struct {
	driver      *pd.Client
	kv          *service
	openChanges bool // lets callers without a login change the cluster (Config.AdminActions)

	administrators, monitors, users *semaphore.Weighted
	calls                           *prometheus.CounterVec
}

// registerAdmin registers handlers that forward unary calls to the placement driver. It omits the calls that only
// stores and routers make.
func (s *service) registerAdmin(services grpc.ServiceRegistrar) error {
	if s.config.Driver == nil {
		return nil
	}
	p := &adminProxy{
		driver: s.config.Driver, kv: s, openChanges: s.config.AdminActions,
		administrators: semaphore.NewWeighted(maxAdminCalls),
		monitors:       semaphore.NewWeighted(maxAdminCalls),
		users:          semaphore.NewWeighted(maxAdminCalls),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_admin_calls_total", Help: "Calls that clients made to the placement driver through this router, by gRPC code.",
		}, []string{"code"}),
	}
	p.calls.WithLabelValues(codes.OK.String())
	for _, all := range []grpc.ServiceDesc{pdpb.PD_ServiceDesc, pdpb.Placement_ServiceDesc, pdpb.Access_ServiceDesc} {
		service := grpc.ServiceDesc{ServiceName: all.ServiceName, HandlerType: (*any)(nil), Metadata: all.Metadata}
		for _, m := range all.Methods {
			method := "/" + all.ServiceName + "/" + m.MethodName
			// Do not forward the calls that only the cluster's own processes make (ForProcesses). Do not forward the
			// calls that need no credentials (ForAll) either. If a router answered one, such as PD.Discover, tools
			// would mistake it for a placement driver.
			if audience := pd.AudienceOf(method); audience != pd.ForProcesses && audience != pd.ForAll {
				service.Methods = append(service.Methods, grpc.MethodDesc{MethodName: m.MethodName, Handler: p.handler(method)})
			}
		}
		services.RegisterService(&service, p)
	}
	return s.config.Metrics.Register(p.calls)
}

func (p *adminProxy) handler(method string) grpc.MethodHandler {
	return func(_ any, ctx context.Context, receive func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		resp, err := p.forward(ctx, method, receive)
		p.calls.WithLabelValues(status.Code(err).String()).Inc()
		return resp, err
	}
}

func (p *adminProxy) forward(ctx context.Context, method string, receive func(any) error) (any, error) {
	if err := p.admit(ctx, method); err != nil {
		return nil, err
	}
	newRequest, newResponse, err := pd.Messages(method)
	if err != nil {
		return nil, err
	}
	req, resp := newRequest(), newResponse()
	if err := receive(req); err != nil {
		return nil, err
	}
	changes, limit := pd.AudienceOf(method) == pd.ForAdministrators, maxViewBytes
	if changes {
		limit = maxChangeBytes
	}
	if size := proto.Size(req); size > limit {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the request has %d bytes: send at most %d", size, limit)
	}
	slots := p.slotsOf(ctx)
	if !slots.TryAcquire(1) {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_BUSY, "%d calls wait for the placement driver at this router: try again", maxAdminCalls)
	}
	defer slots.Release(1)

	ctx, cancel := context.WithTimeout(ctx, p.kv.calls.DefaultTimeout)
	defer cancel()
	err = p.driver.Forward(ctx, method, req, resp)
	if caller := guard.From(ctx); changes && !caller.Standing().Identified && !isNode(ctx) {
		// The placement driver audits this action, but with authentication off it may log only the router's address.
		// Write the action to the router's audit log too, to record the client's address.
		caller.Audit(actionOf(path.Base(method)), &guard.Effect{Target: "the cluster", Err: err, Always: true})
	}
	if status.Code(err) == codes.Unauthenticated && isNode(ctx) && !p.kv.config.TLS.RequireRole {
		return nil, status.Error(codes.Unimplemented, "the credentials are wrong, or this router has no node certificate and so cannot vouch for one")
	}
	if err != nil {
		return nil, err
	}
	return p.kv.responses.chargeStandard(resp)
}

// admit decides from a call's headers and credentials whether the call may be forwarded.
func (p *adminProxy) admit(ctx context.Context, method string) error {
	if len(metadata.ValueFromIncomingContext(ctx, pd.ForwardedByKey)) > 0 {
		return status.Error(codes.Unimplemented, "this is a router, and forwards no call that was forwarded before: list only placement drivers in --pd")
	}
	named := metadata.ValueFromIncomingContext(ctx, pd.UserKey)
	if len(named) > 0 && (named[0] != tlsconfig.NodeName || !isNode(ctx)) {
		return status.Error(codes.Unimplemented, "through a router, this call needs a node certificate as --tls-cert and --tls-key")
	}
	if isNode(ctx) {
		// Skip the role check for a caller with a node certificate. Such a caller is not a user and has no roles, and
		// the placement driver allows it every call.
		return nil
	}
	return p.authorize(ctx, method)
}

func (p *adminProxy) authorize(ctx context.Context, method string) error {
	name, audience := path.Base(method), pd.AudienceOf(method)
	caller, action := guard.From(ctx), actionOf(name)
	if d := caller.Authenticate(action, ""); d != nil {
		return kvpb.Error(d)
	}
	standing := caller.Standing()
	lacks := func(role string) error {
		cause := "user " + standing.User + " may not call " + name + ": it needs the role " + role
		caller.AuditRefusal(action, cause)
		return kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED, "%s", cause)
	}
	switch {
	case audience == pd.ForAdministrators && !standing.Administers:
		return lacks(access.RoleAdmin)
	case audience == pd.ForMonitors && !standing.Monitors:
		return lacks(access.RoleMonitor)
	case audience == pd.ForAdministrators && !standing.Identified && !p.openChanges:
		return status.Error(codes.Unimplemented, "without a login, this router lets clients view the cluster but not administer it: "+
			"connect to a placement driver, or start the router with --admin-actions")
	case standing.Monitors:
		// Charge no quota to the admin and monitor roles, so that they can still inspect the cluster when a quota is
		// used up.
		return nil
	}
	if d := caller.Charge(func() (string, int, int) { return action, 1, 0 }); d != nil {
		return kvpb.Error(d)
	}
	return nil
}

func (p *adminProxy) slotsOf(ctx context.Context) *semaphore.Weighted {
	switch standing := guard.From(ctx).Standing(); {
	case standing.Administers, isNode(ctx):
		return p.administrators
	case standing.Monitors:
		return p.monitors
	}
	return p.users
}

func isNode(ctx context.Context) bool { return tlsconfig.PeerFrom(ctx).Node }
