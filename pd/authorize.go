package pd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net/netip"
	"path"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// principal is the authenticated sender of a call.
type principal struct {
	client.Origin
	method   string
	identity access.Identity
	// user is the sender's entry in the access policy. It is nil if the sender is identified only by the certificate
	// of a store, router or driver. It is also nil for an anonymous sender while authentication is off.
	user *access.User
	// owner is true if the sender is identified by the certificate of a store, router or driver. Such a sender has
	// all rights. Restricting it would be pointless, because it can edit etcd directly.
	owner bool
}

type principalKey struct{}

func principalOf(ctx context.Context) principal {
	p, _ := ctx.Value(principalKey{}).(principal)
	return p
}

// authorizeUnary checks the permissions of a call. It runs after the call has been forwarded to the leader, because
// only the leader knows the access policy.
func (s *Server) authorizeUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	p, err := s.authorize(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	resp, err := handle(context.WithValue(ctx, principalKey{}, p), req)
	// Skip the audit log for the progress reports of backups. They are frequent, and are not administrative actions.
	if info.FullMethod == pdpb.Placement_ReportBackup_FullMethodName {
		return resp, err
	}
	// Remove the page cursor from a ReadKeptCopy request before it goes to the audit log. The cursor contains a
	// user's key. It would also keep the log from recognising the pages of one read as a repeated action.
	if read, ok := req.(*pdpb.ReadKeptCopyRequest); ok {
		req = &pdpb.ReadKeptCopyRequest{Store: read.Store, Name: read.Name}
	}
	// Write administrative calls to the audit log. Skip those of the Access service, whose requests hold password
	// hashes. That service writes its own audit records.
	if _, secret := info.Server.(*accessService); !secret && client.AudienceOf(info.FullMethod) == client.ForAdministrators {
		s.record(p, prototext.MarshalOptions{}.Format(req.(proto.Message)), err)
	}
	return resp, err
}

func (s *Server) authorizeStream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if _, err := s.authorize(in.Context(), info.FullMethod); err != nil {
		return err
	}
	return handle(srv, in)
}

func (s *Server) authorize(ctx context.Context, method string) (principal, error) {
	wanted := client.AudienceOf(method)
	if wanted == client.ForAll {
		return principal{}, nil
	}
	t := s.leading()
	if t == nil {
		return principal{}, s.notLeader()
	}
	policy, p := t.policy.Load(), principal{Origin: s.originOf(ctx), method: method}
	// Let the cluster's own stores and routers make read-only calls without logging in as a user. A starting store
	// needs these calls to compare its flags with the cluster's settings.
	isProcess := p.Trusted && p.User == "" && client.CallerOf(ctx).Member != ""
	views := wanted == client.ForMonitors || method == pdpb.Access_ListNamespaces_FullMethodName
	switch {
	case wanted == client.ForProcesses && policy.Enabled() && !p.Trusted:
		s.noteUnverifiedRouter(ctx, method, needsRoles)
		return p, s.refuse(p, errUntrusted)
	case wanted == client.ForProcesses, views && isProcess:
		return p, nil
	}
	switch err := s.authenticate(ctx, policy, &p); {
	case !policy.Enabled() && wanted == client.ForAdministrators && p.ofNamespace():
		return p, s.refuse(p, errOfNamespace)
	case !policy.Enabled() && wanted == client.ForAdministrators && err != nil && mayBeOfNamespace(ctx, policy):
		return p, s.refuse(p, status.Errorf(codes.Unauthenticated, "%v; they may be those of a namespace: correct them, or send none", err))
	case !policy.Enabled() && s.isStranger(p, err):
		return p, s.refuse(p, errStranger)
	case !policy.Enabled(), p.owner:
		return p, nil
	case errors.Is(err, access.ErrBusy):
		return p, s.refuse(p, status.Error(codes.ResourceExhausted, err.Error()))
	case err != nil:
		return p, s.refuse(p, status.Error(codes.Unauthenticated, err.Error()))
	case wanted == client.ForAdministrators && !p.user.Administers():
		return p, s.refuse(p, p.lacks(access.RoleAdmin))
	case wanted == client.ForMonitors && !p.user.Monitors():
		return p, s.refuse(p, p.lacks(access.RoleMonitor))
	}
	return p, nil
}

// errUntrusted rejects a caller that cannot be verified as a store or router of this cluster. Its gRPC code is
// Unavailable, so that stores retry instead of exiting. They should not exit, because the mistake may be in the
// driver's own TLS flags.
var errUntrusted = client.Untrusted.Err("this cluster has users, and the caller is not known to be one of its processes: " + needsRoles)

var errStranger = status.Error(codes.PermissionDenied, "authentication is off, so this placement driver serves clients without a certificate or credentials "+
	"only on loopback: give either, or start the placement drivers with --insecure if you trust everyone who can reach them")

// isStranger reports whether the sender is beyond loopback and has proved no identity, although the network is not trusted.
// Only optional certificates let such a sender connect: without a CA, the daemon does not start beyond loopback.
func (s *Server) isStranger(p principal, loginErr error) bool {
	loggedIn := loginErr == nil && p.identity.Method != access.Anonymous
	if !s.config.TLS.ClientCertOptional || s.config.Insecure || p.Trusted || p.Certificate != nil || loggedIn {
		return false
	}
	from, err := netip.ParseAddrPort(p.Remote)
	return err != nil || !from.Addr().IsLoopback()
}

// errOfNamespace refuses administrative calls, because some of them read or delete the keys of any namespace.
var errOfNamespace = status.Error(codes.PermissionDenied,
	"these credentials belong to a namespace, and cannot administer the cluster, also while authentication is off: use others, or none")

// ofNamespace reports whether the sender has presented the credentials of a namespace.
func (p principal) ofNamespace() bool {
	return p.user != nil && p.user.Confined() && p.identity.Method != access.Anonymous
}

func mayBeOfNamespace(ctx context.Context, policy *access.Policy) bool {
	c, err := access.ParseHeader(header(ctx, client.AuthorizationKey))
	return err == nil && policy.MayBelongToNamespace(c)
}

func (p principal) lacks(role string) error {
	return status.Errorf(codes.PermissionDenied, "user %s may not call %s: it needs the role %s", p.user.Name(), path.Base(p.method), role)
}

// authenticate finds out which user has sent the call, and stores the result in p. If the sender presents a password
// or token, its certificate is ignored.
func (s *Server) authenticate(ctx context.Context, policy *access.Policy, p *principal) (err error) {
	switch authorization := header(ctx, client.AuthorizationKey); {
	case p.User == tlsconfig.NodeName, p.Node && p.User == "" && authorization == "":
		p.owner, p.identity.User = true, tlsconfig.NodeName
		return nil
	case p.User != "": // A router has already authenticated this user. Treat that like a login by certificate.
		p.identity = access.Identity{User: p.User, Method: access.ByCertificate}
	case authorization != "":
		c, err := access.ParseHeader(authorization)
		if err != nil {
			return err
		}
		p.identity, err = s.authenticator.Authenticate(ctx, policy, c, time.Now())
		if err != nil {
			if policy.Enabled() && policy.User(c.User) != nil {
				p.identity.User = c.User // Name the user, so that the audit log shows whose login failed.
			}
			return err
		}
	case p.Certificate != nil:
		cert, err := x509.ParseCertificate(p.Certificate)
		if err != nil {
			return err
		}
		p.identity = policy.Certificate(cert)
	}
	p.user, err = policy.Resolve(p.identity, time.Now())
	return err
}

// refuse records a refusal and returns it.
func (s *Server) refuse(p principal, err error) error {
	s.metrics.refused.Inc()
	s.audit.Record(p.event(access.Refused, "", err))
	return err
}

// record writes an administrative action to the audit log.
func (s *Server) record(p principal, target string, err error) {
	outcome := access.Done
	if err != nil {
		outcome = access.Failed
	}
	s.audit.Record(p.event(outcome, target, err))
}

func (p principal) event(outcome, target string, err error) access.Event {
	return access.Event{
		User: p.identity.User, TokenName: cmp.Or(p.identity.TokenName, p.TokenName), Remote: p.Remote, Listener: "admin", Action: path.Base(p.method),
		Target: target, Outcome: outcome, Cause: status.Convert(err).Message(),
	}
}
