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

// dropFormerCandidates clears the drivers' leader election if this driver has moved to a new address and kept its
// etcd data. The election's keys still hold the old address, and clients would be redirected there. Call it before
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

// recordRelocation saves any pending change of this driver's address in etcd. With or without a change, it returns
// the current Relocation record.
//
// Call it after ExtendHistory. That method notes etcd's version, which is later compared with the stores' backup
// copies. An earlier write would raise the version, and could make an outdated etcd look up to date.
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
