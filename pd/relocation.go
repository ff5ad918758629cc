package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Drivers that start at new addresses cannot tell whether they have moved or are a clone (R69). They assume a clone:
// they give out a store's address only once that store has registered again, and they give the cluster another ID in
// backups. If a store calls from its recorded address, the drivers have only moved.

// pendingRelocation returns nil unless the embedded etcd has found a relocation that is not recorded yet.
func (s *Server) pendingRelocation() *etcd.Relocation {
	if member := s.member.Load(); member != nil {
		return member.Relocation()
	}
	return nil
}

// dropFormerCandidates removes the candidates that a relocated etcd has inherited. It must run before this
// driver campaigns.
func (s *Server) dropFormerCandidates(ctx context.Context) error {
	if r := s.pendingRelocation(); r == nil || r.NewEtcd || !s.waitForMember(ctx) {
		return nil
	}
	return meta.DropCandidates(ctx, s.etcd)
}

// importFormerEtcd copies the former keys into an etcd that was newly created at new addresses. It must run
// before the term reads any record.
func (s *Server) importFormerEtcd(ctx context.Context, t *meta.Term) error {
	r := s.pendingRelocation()
	if r == nil || !r.NewEtcd {
		return nil
	}
	if err := t.Import(ctx, r.Keys); err != nil {
		return err
	}
	return s.member.Load().FinishRelocation()
}

// recordRelocation writes a pending relocation to etcd, and returns the last recorded one. It must run after
// ExtendHistory. Otherwise this write would raise the version at which the term began, and a store's newer copy
// could look older than the records.
func (s *Server) recordRelocation(ctx context.Context, t *meta.Term) (meta.Relocation, error) {
	if s.pendingRelocation() != nil {
		if err := t.Relocate(ctx); err != nil {
			return meta.Relocation{}, err
		}
		if err := s.member.Load().FinishRelocation(); err != nil {
			return meta.Relocation{}, err
		}
	}
	return t.ReadRelocation(ctx)
}

// checkRelocation cancels the relocation if a store has kept its address. That ends the term, so that all
// stores and routers get the whole list of stores again.
func (t *term) checkRelocation(caller *pdpb.RegisterRequest, record *metapb.Store) error {
	if !t.relocation.Doubts(record) || record.Addr != caller.Addr {
		return nil
	}
	err := errors.Join(errors.New("the placement drivers have moved without the stores, and begin a new term"), t.metaTerm.CancelRelocation(t.ctx, t.relocation))
	t.end(err)
	return err
}
