package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Placement drivers that start at new addresses may simply have moved. They may also belong to a clone: a second
// cluster that runs on copies of the original's data directories (R69). The drivers cannot tell which, so they assume
// a clone. They give out a store's address only once that store has registered again, and they use a new cluster ID
// in backups. If a store then calls from its old address, the drivers know that they have only moved.

// pendingRelocation returns the change of address that the embedded etcd detected at its start. It returns nil if
// there was none, or if the change is already recorded in etcd.
func (s *Server) pendingRelocation() *etcd.Relocation {
	if member := s.member.Load(); member != nil {
		return member.Relocation()
	}
	return nil
}

// dropFormerCandidates deletes all candidates from the drivers' leader election if this driver has moved to a new
// address. Their keys in etcd still hold the old addresses, and clients would be redirected there. Call it before
// this driver enters the election.
func (s *Server) dropFormerCandidates(ctx context.Context) error {
	if r := s.pendingRelocation(); r == nil || r.NewEtcd || !s.waitForMember(ctx) {
		return nil
	}
	return meta.DropCandidates(ctx, s.etcd)
}

// importFormerEtcd handles drivers that had to create a new etcd because their addresses changed. It copies the keys
// of the old etcd into the new one. It must run before the leading driver reads any record.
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

// recordRelocation notes in etcd that this driver has started at a new address, if it has. It always returns etcd's
// current Relocation record.
//
// Call it after ExtendHistory, which notes the version of etcd's records at the start of the term. etcd counts as
// outdated if a store has saved a later version. Writing before ExtendHistory would raise the noted version, and
// could hide that etcd is outdated.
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

// Drivers that start at new addresses may be running on copies of another cluster's disks. As a precaution, they do
// not give out the stores' recorded addresses.
//
// checkRelocation lifts the precaution if the calling store still runs at its recorded address, which proves that
// only the drivers have moved. This driver then steps down, so that the next leader sends out the whole list of
// stores.
func (t *term) checkRelocation(caller *pdpb.RegisterRequest, record *metapb.Store) error {
	if !t.relocation.Doubts(record) || record.Addr != caller.Addr {
		return nil
	}
	err := errors.Join(errors.New("the placement drivers have moved without the stores, and begin a new term"), t.metaTerm.CancelRelocation(t.ctx, t.relocation))
	t.end(err)
	return err
}
