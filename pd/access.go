package pd

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type accessService struct {
	pdpb.UnimplementedAccessServer
	service *service
}

// GetAccess implements pdpb.AccessServer.
func (a *accessService) GetAccess(context.Context, *pdpb.GetAccessRequest) (*pdpb.GetAccessResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	// Clients of 1.0.0-rc.4 refuse an edit unless the driver says that it knows the feature.
	return &pdpb.GetAccessResponse{
		Policy: access.Redact(t.policy.Load().Record()), KnowsStorageQuotas: true,
		KnowsEviction: true, KnowsKeyspaceEvents: true, KnowsRedisCluster: true, KnowsSpreading: true, KnowsEtcd: true,
	}, nil
}

// ExportAccess implements pdpb.AccessServer.
func (a *accessService) ExportAccess(ctx context.Context, req *pdpb.ExportAccessRequest) (*pdpb.ExportAccessResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	policy := proto.CloneOf(t.policy.Load().Record())
	if len(policy.Namespaces) > 0 && !req.KnowsNamespaces {
		return nil, a.service.statusOf(t, meta.Refuse("this cluster has namespaces, and a copy of its users without them would widen their rights: upgrade miructl"))
	}
	policy.Revision, policy.Nonces, policy.WatchKey, policy.Additions = 0, nil, nil, nil
	// Keyspaces says whether this cluster has reserved the key prefixes of namespaces. Leave it out, because it does
	// not apply to a cluster that imports the policy.
	policy.Keyspaces = pdpb.KeyspaceState_KEYSPACE_STATE_UNSPECIFIED
	a.service.server.record(principalOf(ctx), "the hashes of "+plural.Of(len(policy.Users), "user"), nil)
	return &pdpb.ExportAccessResponse{Policy: policy}, nil
}

// WhoAmI implements pdpb.AccessServer.
func (a *accessService) WhoAmI(ctx context.Context, _ *pdpb.WhoAmIRequest) (*pdpb.WhoAmIResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	resp := &pdpb.WhoAmIResponse{Enabled: t.policy.Load().Enabled()}
	if p := principalOf(ctx); p.owner {
		resp.User = &pdpb.User{Name: p.identity.User}
	} else if p.user != nil {
		resp.User = access.Redact(&pdpb.AccessPolicy{Users: []*pdpb.User{p.user.Record()}}).Users[0]
		resp.User.Grants = p.user.Grants()
		resp.User.Namespace = p.user.Namespace().GetName()
	}
	return resp, nil
}

// SetAccess implements pdpb.AccessServer.
func (a *accessService) SetAccess(ctx context.Context, req *pdpb.SetAccessRequest) (*pdpb.SetAccessResponse, error) {
	resp := &pdpb.SetAccessResponse{KnowsStorageQuotas: true}
	t, err := a.change(ctx, req.Local, func(current *access.Policy) (*pdpb.AccessPolicy, error) {
		stored, next := current.Record(), req.Policy
		resp.Revision = stored.Revision
		switch {
		case next == nil:
			return nil, meta.Refuse("the request has no policy: send the result of GetAccess with your changes")
		case !req.KnowsEviction:
			return nil, meta.Refuse("this client is too old to change users, because it would delete namespaces and quotas: upgrade miructl")
		case req.Nonce != 0 && slices.Contains(stored.Nonces, req.Nonce):
			return nil, nil
		case next.Revision != stored.Revision:
			resp.Conflict = true
			return nil, nil
		}
		if err := access.Unredact(next, stored); err != nil {
			return nil, meta.Refuse("%v", err)
		}
		next.Keyspaces, next.WatchKey = stored.Keyspaces, watchKeyFor(next, stored)
		next.UsersWithheld, next.StoresKeyspaceEvents, next.Durability, next.ShardsLevel = false, false, nil, 0
		next.MajoritySync = nil
		next.Nonces = addNonce(stored.Nonces, cmp.Or(req.Nonce, rand.Uint64()))
		resp.Revision++
		return next, nil
	})
	if err == nil && !resp.Conflict {
		t.copies.await(ctx, t)
		resp.Unconfirmed = t.awaitRouters(ctx)
	}
	return resp, err
}

// SetPassword implements pdpb.AccessServer. A caller that logged in with a token cannot set a password, because the
// password would outlive the token.
func (a *accessService) SetPassword(ctx context.Context, req *pdpb.SetPasswordRequest) (*pdpb.SetPasswordResponse, error) {
	p := principalOf(ctx)
	if p.identity.Method != access.ByPassword {
		return nil, a.service.server.refuse(p, status.Error(codes.PermissionDenied, "to change your own password, authenticate with the current one"))
	}
	t, err := a.change(ctx, true, func(current *access.Policy) (*pdpb.AccessPolicy, error) {
		if req.Password == nil {
			return nil, meta.Refuse("the request has no password")
		}
		if _, err := current.Resolve(p.identity, time.Now()); err != nil {
			return nil, meta.Refuse("%v", err)
		}
		// Drop unknown protobuf fields from the password, because nothing limits their size. The password becomes
		// part of the access policy, which could otherwise grow too large to send to the routers.
		req.Password.ProtoReflect().SetUnknown(nil)
		next := proto.CloneOf(current.Record())
		access.Find(next.Users, p.identity.User).Passwords = []*pdpb.Secret{req.Password}
		next.Nonces = addNonce(next.Nonces, rand.Uint64())
		return next, nil
	})
	if err != nil {
		return nil, err
	}
	t.copies.await(ctx, t)
	return &pdpb.SetPasswordResponse{Unconfirmed: t.awaitRouters(ctx)}, nil
}

// addNonce lists a new edit. Every revision needs a nonce, so that routers can tell two histories apart (R70).
func addNonce(nonces []uint64, nonce uint64) []uint64 {
	return append([]uint64{nonce}, nonces[:min(len(nonces), client.MaxNonces-1)]...)
}

// change edits the access policy. The callback gets the current policy, and returns a new one, or nil for no change.
// The new policy is saved in etcd, and the differences go to the audit log. Pass local=false if a standby cluster is
// copying the edit from its primary. The result is this driver's current term as leader.
func (a *accessService) change(ctx context.Context, local bool, edit func(*access.Policy) (*pdpb.AccessPolicy, error)) (*term, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	release, err := t.holdRegistry(ctx)
	if err != nil {
		return nil, a.service.statusOf(t, err)
	}
	defer release()
	s, current := a.service.server, t.policy.Load()
	next, err := edit(current)
	if next != nil {
		next.Revision = current.Record().Revision + 1
		err = s.storeAccess(t, accessChange{from: current.Record(), to: next, by: principalOf(ctx), local: local})
	}
	if errors.As(err, new(meta.Refusal)) {
		s.record(principalOf(ctx), "", err)
	} else if next != nil {
		for _, line := range access.Changes(current.Record(), next) {
			s.record(principalOf(ctx), line, err)
		}
	}
	if err != nil {
		return nil, a.service.statusOf(t, err)
	}
	if next != nil {
		for _, line := range access.QuotaChanges(current.Record(), next) {
			t.events.Changed(pdpb.ChangeOfQuota, line, time.Now())
		}
	}
	return t, nil
}

func (s *Server) storeAccess(t *term, change accessChange) error {
	if err := change.checkMode(t.modeName()); err != nil {
		return err
	}
	if err := s.checkAccess(t, change); err != nil {
		return meta.Refuse("%v", err)
	}
	return t.writeAccess(change.to)
}

// writeAccess stores the access policy in etcd, and publishes it. The caller must hold t.registry.
func (t *term) writeAccess(next *pdpb.AccessPolicy) error {
	if current := t.policy.Load().Record(); next.Revision != current.Revision {
		access.CountAdditions(current, next)
	}
	if err := t.metaTerm.WriteAccess(t.ctx, next); err != nil {
		if !errors.As(err, new(meta.Refusal)) {
			// The outcome of the write is unknown. End this leadership term, so that the next term reads the stored
			// policy.
			t.end(err)
		}
		return err
	}
	t.setPolicy(next)
	t.routes.notify()
	// Send the stores the policy's new revision. The policy includes the rules for evicting keys, and the stores must
	// stop using the old rules.
	t.instructions.notify()
	return nil
}

func (t *term) setPolicy(record *pdpb.AccessPolicy) {
	t.noteSwitch(record)
	t.policy.Store(access.Compile(record))
	t.withView(func(v *cluster.View) {
		v.SetNamespaces(record)
		t.replacedUntil = replacedUntil(t.replacedUntil, record)
	})
}

func (s *Server) checkAccess(t *term, change accessChange) error {
	next := change.to
	if next.Enabled && !t.policy.Load().Enabled() {
		if err := s.checkProtectable(); err != nil {
			return err
		}
	}
	if err := t.checkNamespaces(next, change.basis(t.modeName())); err != nil {
		return err
	}
	if err := access.Validate(next); err != nil || change.isCopied(t.modeName()) {
		return err
	}
	return access.ValidateEtcdQuotas(next, change.from)
}
