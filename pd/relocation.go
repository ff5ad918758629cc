package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Drivers that start at new addresses cannot tell whether they have moved or are a clone (R69). They assume that they
// are a clone. They give out a store's address only once that store has registered again, and they give the cluster
// another ID in backups. If a store then calls from its recorded address, that shows that the drivers have only
// moved.

// pendingRelocation returns the change of address that the embedded etcd detected at its start. It returns nil if
// there was none, or if the change is already recorded in etcd.
func (s *Server) pendingRelocation() *etcd.Relocation {
	if member := s.member.Load(); member != nil {
		return member.Relocation()
	}
	return nil
}

// dropFormerCandidates removes the old election keys from an etcd that has started at a new address. It must run
// before this driver campaigns.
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

// recordRelocation writes a pending change of the drivers' addresses to etcd, and returns the latest such record. It
// must run after ExtendHistory, which notes the version of the records at the start of the term. Otherwise this write
// would raise the noted version, and a store's newer copy could look older than etcd's records.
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

// checkRelocation checks whether a store still has its old address after the drivers have changed theirs. If so, the
// cluster is not a clone, and the record of the relocation is cancelled. The term then ends, so that all stores and
// routers get the whole list of stores again.
func (t *term) checkRelocation(caller *pdpb.RegisterRequest, record *metapb.Store) error {
	if !t.relocation.Doubts(record) || record.Addr != caller.Addr {
		return nil
	}
	err := errors.Join(errors.New("the placement drivers have moved without the stores, and begin a new term"), t.metaTerm.CancelRelocation(t.ctx, t.relocation))
	t.end(err)
	return err
}
