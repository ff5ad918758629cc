package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// loginAction is a login in the audit log.
const loginAction = "authenticate"

// identify adds the caller to the context of a gRPC or JSON call. It does not block, because credentials are checked at
// their first use. What etcd calls a token is either a ticket from Authenticate, or a user's own token.
// Basic credentials, which a proxy may pass on, count as on the other ports: an open cluster ignores all but a tenant's.
func (s *Server) identify(ctx context.Context, from *peer.Peer, headers metadata.MD) (context.Context, error) {
	if d := s.config.RefuseSurplus(from.Addr); d != nil {
		return nil, openLater(d.Message) // so that the client goes to another router, and keeps its watches
	}
	var secured *tls.ConnectionState
	if info, ok := from.AuthInfo.(credentials.TLSInfo); ok {
		secured = &info.State
	}
	caller := s.config.Identify(from.Addr, from.LocalAddr, secured, "")
	switch token := tokenIn(headers); {
	case access.IsToken(token):
		caller.PresentCredentials(access.Credentials{Secret: token})
	case isBasic(token):
		// Ignored credentials must not hide a tenant's certificate, or its client would reach the default etcd.
		basic, _ := access.ParseHeader(token)
		if policy := s.config.Guard.Policy(); policy == nil || policy.Enabled() || policy.MayBelongToNamespace(basic) {
			caller.PresentCredentials(basic)
		}
	case token != "":
		caller.PresentCredentials(access.TicketCredentials(token))
	}
	return guard.With(ctx, caller), nil
}

// closeAtExpiry closes a connection when its client's certificate expires, since only a handshake checks that. Refusing its
// calls would not do, because a client reads a renewed certificate only for a new connection.
func (c *clientConn) closeAtExpiry(secured tls.ConnectionState) {
	if len(secured.VerifiedChains) > 0 {
		c.expiry.Store(time.AfterFunc(time.Until(secured.PeerCertificates[0].NotAfter), func() { _ = c.Close() }))
	}
}

func tokenIn(headers metadata.MD) string {
	for _, name := range [...]string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if values := headers[name]; len(values) > 0 {
			return strings.TrimPrefix(values[0], "Bearer ")
		}
	}
	return ""
}

func isBasic(token string) bool {
	scheme, _, found := strings.Cut(token, " ")
	return found && strings.EqualFold(scheme, "Basic")
}

// AuthStatus needs no login, so that a client can ask whether it must log in. It has a constant revision, because a
// change of the users outdates no ticket.
func (s statusService) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	if s.isGuest(ctx) {
		return &pb.AuthStatusResponse{Header: &pb.ResponseHeader{MemberId: s.self.id, RaftTerm: raftTerm}, Enabled: true, AuthRevision: 1}, nil
	}
	header, err := s.probe(ctx, "auth_status")
	return &pb.AuthStatusResponse{Header: header, Enabled: s.config.Guard.Enabled(), AuthRevision: 1}, err
}

// Authenticate returns a ticket. It ignores the call's own token and certificate. For credentials that an open cluster
// ignores, it gives the error with which clients go on without a token.
func (s statusService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	from, _ := peer.FromContext(ctx)
	caller := s.config.Identify(from.Addr, from.LocalAddr, nil, "")
	caller.PresentCredentials(access.Credentials{User: r.Name, Secret: r.Password})
	if isKnown(caller) && caller.Ticket() == "" {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	namespace, err := s.enter(guard.With(ctx, caller), loginAction)
	if errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		return nil, rpctypes.ErrGRPCAuthFailed
	} else if err != nil {
		return nil, err
	}
	// A login is not refused for the rate, because clients would then give up their watches.
	caller.ChargeMore(1, proto.Size(r))
	caller.Audit(loginAction, &guard.Effect{Target: "namespace " + namespace.Name})
	// A policy that has just changed gives an empty ticket. The next call is then refused, and the client logs in again.
	return &pb.AuthenticateResponse{Header: s.header(s.spaces.get(namespace.Name, namespace.ID), 0), Token: caller.Ticket()}, nil
}

// enter returns the caller's etcd, and counts the connection for it. It may wait for a password to be hashed.
func (s *Server) enter(ctx context.Context, action string) (guard.Namespace, error) {
	caller := guard.From(ctx)
	if create := s.config.CreateNamespace; create != nil && errors.Is(caller.Err(), guard.ErrNoNamespace) {
		if err := create(ctx); err != nil {
			return guard.Namespace{}, status.Errorf(codes.Unavailable, "miruvor: cannot create namespace %s: %v", s.config.Namespace, err)
		}
	}
	namespace, err := s.etcdOf(caller, action)
	from, connected := peer.FromContext(ctx)
	if err != nil || !connected {
		return namespace, err
	}
	if slot := listen.SlotOf(from.Addr); slot == nil || slot.Claimed() {
		return namespace, nil
	}
	if d := calls.ClaimConnection(caller, from.Addr); d != nil {
		return namespace, openLater(d.Message)
	}
	s.tenants.noteCertificate(namespace.Name, from)
	if _, byCertificate := caller.Credentials(); byCertificate != "" {
		caller.Audit(loginAction, &guard.Effect{Target: "namespace " + namespace.Name + ", by certificate"})
	}
	return namespace, nil
}

// etcdOf returns the namespace of a caller, if that is an etcd that it may use now.
func (s *Server) etcdOf(caller *guard.Caller, action string) (guard.Namespace, error) {
	namespace, ok := caller.Namespace()
	switch {
	case ok && namespace.Etcd:
		if d := caller.CheckRestoring(); d != nil {
			return namespace, explained(d)
		}
		return namespace, nil
	case ok:
		return namespace, status.Errorf(codes.FailedPrecondition, "miruvor: namespace %s is no etcd: "+
			"run miructl namespace create NAME --etcd, and log in as a user of it, or give its name to the router's --etcd-namespace", namespace.Name)
	case errors.Is(caller.Err(), guard.ErrNoNamespace):
		return namespace, status.Errorf(codes.FailedPrecondition, "miruvor: the namespace of this router's --etcd-namespace does not exist: "+
			"log in as a user of an etcd, or run miructl namespace create %s --etcd", s.config.Namespace)
	}
	if d := caller.Authenticate(action, ""); d != nil {
		return namespace, refusalOfLogin(caller, d)
	}
	return s.etcdOf(caller, action) // the policy has just changed
}

// refusalOfLogin has the two errors after which clients log in again.
func refusalOfLogin(caller *guard.Caller, d *kvpb.ErrorDetail) error {
	switch {
	case d.Reason == kvpb.Reason_REASON_BUSY: // too many passwords are being hashed
		return status.Error(codes.Unavailable, "miruvor: "+d.Message)
	case d.Reason != kvpb.Reason_REASON_UNAUTHENTICATED, errors.Is(caller.Err(), access.ErrRevokedCertificate):
		return explained(d)
	case errors.Is(caller.Err(), access.ErrNoCredentials):
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCInvalidAuthToken
}

// isKnown reports whether a caller has valid credentials, or needs none.
func isKnown(caller *guard.Caller) bool {
	err := caller.Err()
	return err == nil || errors.Is(err, guard.ErrNoNamespace)
}

// refuseUnknown runs before the request of a call is read, so that a client without credentials occupies little memory.
func (s *Server) refuseUnknown(ctx context.Context, m method) error {
	caller := guard.From(ctx)
	if isKnown(caller) {
		return nil
	}
	_, err := s.etcdOf(caller, m.action())
	return err
}

// isGuest reports whether a caller has no etcd only because it has yet to log in.
func (s *Server) isGuest(ctx context.Context) bool {
	err := guard.From(ctx).Err()
	return errors.Is(err, access.ErrNoCredentials) || errors.Is(err, access.ErrBadCredentials) ||
		(errors.Is(err, guard.ErrNoNamespace) && access.HasEtcd(s.config.Guard.Policy().Record()))
}

// isAccessError reports whether an error is for the caller's credentials or permissions.
func isAccessError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied)
}
