package router

import (
	"context"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// createEtcd creates the namespace of Config.EtcdNamespace, for a client that has found none. It writes the first record
// before the namespace, because an etcd without it counts as damaged. Both steps can be repeated.
//
// The playground needs this because a new one must hold no etcd's record: a restore could not merge its keys into it.
func (r *Router) createEtcd(ctx context.Context) error {
	name := r.config.EtcdNamespace
	ctx, cancel := context.WithTimeout(guard.Trusted(ctx), r.config.DefaultTimeout)
	defer cancel()
	select {
	case r.creatingEtcd <- struct{}{}:
		defer func() { <-r.creatingEtcd }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if access.Find(r.guard.Policy().Record().Namespaces, name) != nil { // It may be one that is being removed.
		return nil
	}
	if _, err := r.kv.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: name, Create: true}); err != nil {
		return err
	}
	return r.editAccess(ctx, tlsconfig.NodeName, r.EtcdAddr(), func(p *pdpb.AccessPolicy) error {
		if access.Find(p.Namespaces, name) == nil {
			p.Namespaces = append(p.Namespaces, &pdpb.Namespace{Name: name, Id: max(1, rand.Uint64()), Etcd: true, Quota: access.NewEtcdQuota()})
		}
		return nil
	})
}
