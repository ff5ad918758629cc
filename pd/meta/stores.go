package meta

import (
	"context"
	"errors"
	"fmt"
	"maps"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Refusal says why a store's registration or an administrator's request was refused, and what to do. Trying again
// does not help.
type Refusal string

// Error implements error.
func (r Refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// Admit registers a new store, or checks the identity of a registered store, and returns the store's record. Repeated
// requests for the same data directory get the same store ID.
func (t *Term) Admit(ctx context.Context, cluster ident.ClusterID, req *pdpb.RegisterRequest) (Store, error) {
	if err := checkRequest(cluster, req); err != nil {
		return Store{}, err
	}
	if err := t.checkLevel(ctx, req); err != nil {
		return Store{}, err
	}
	for range maxAttempts {
		known, err := t.lookUp(ctx, req)
		if err != nil {
			return Store{}, err
		}
		admitted, err := t.admit(ctx, known, req)
		if !errors.Is(err, ErrConflict) {
			return admitted, err
		}
	}
	return Store{}, fmt.Errorf("register: %w, %d times in a row", ErrConflict, maxAttempts)
}

func checkRequest(cluster ident.ClusterID, req *pdpb.RegisterRequest) error {
	switch {
	case req.DirectoryId == "" || req.Addr == "" || req.Boot == 0:
		return refuse("directory_id, addr and boot are needed to register, got %q, %q and %d", req.DirectoryId, req.Addr, req.Boot)
	case req.Boot > ident.MaxBoot:
		return refuse("boot %d is beyond the greatest possible one, %d", req.Boot, uint64(ident.MaxBoot))
	case req.Cluster != 0 && req.Cluster != uint64(cluster):
		return refuse("wrong cluster: this data directory belongs to cluster %v, this placement driver to cluster %v; "+
			"correct the address of the placement driver (--pd), or else %s", ident.ClusterID(req.Cluster), cluster, lineage.KeepDirectory)
	}
	return nil
}

// known holds what etcd already knows about a store that asks to register. Each field is nil if etcd has no such
// record.
type known struct {
	byDirectory *Store // byDirectory is the record found by looking up the ID of the registering store's data directory.
	claimed     *Store // the store that is registered with the request's store ID
}

func (t *Term) lookUp(ctx context.Context, req *pdpb.RegisterRequest) (known, error) {
	var k known
	owner, err := t.readNumber(ctx, directoryKey(req.DirectoryId))
	if err != nil {
		return known{}, err
	}
	if owner.value != 0 {
		k.byDirectory, err = t.readStore(ctx, ident.StoreID(owner.value))
		if err != nil {
			return known{}, err
		}
	}
	if req.Store != 0 {
		k.claimed, err = t.readStore(ctx, ident.StoreID(req.Store))
		if err != nil {
			return known{}, err
		}
	}
	return k, nil
}

func (t *Term) readStore(ctx context.Context, id ident.StoreID) (*Store, error) {
	resp, err := t.etcd.Get(ctx, storeKey(id))
	if err != nil {
		return nil, fmt.Errorf("read store %v from etcd: %w", id, err)
	}
	if len(resp.Kvs) == 0 {
		return nil, nil
	}
	s, err := decodeStore(resp.Kvs[0])
	return &s, err
}

func (t *Term) admit(ctx context.Context, k known, req *pdpb.RegisterRequest) (Store, error) {
	if err := k.check(req); err != nil {
		return Store{}, err
	}
	if k.byDirectory == nil {
		return t.addStore(ctx, req)
	}
	return t.updateStore(ctx, *k.byDirectory, req)
}

// check compares a registering store with the records in etcd. The store is refused in these cases:
//   - Its ID is unknown, or belongs to another data directory.
//   - It was removed from the cluster.
//   - Its data directory is an old copy. Such a copy has no trace of the store's last registered boot (R1).
func (k known) check(req *pdpb.RegisterRequest) error {
	if req.Store != 0 {
		switch {
		case k.claimed == nil:
			return refuse("store %d is not registered in this cluster; %s", req.Store, lineage.KeepDirectory)
		case k.claimed.DirectoryId != req.DirectoryId:
			return refuse("store %d is registered with data directory %s, not %s: two directories claim one store; "+
				"stop the wrong one", req.Store, k.claimed.DirectoryId, req.DirectoryId)
		}
	}
	if k.byDirectory == nil {
		return nil
	}
	s := k.byDirectory
	if s.State == metapb.StoreState_STORE_STATE_REMOVED {
		return refuse("store %d was removed from the cluster, and cannot rejoin; %s", s.Id, lineage.KeepDirectory)
	}
	seen := &metapb.BootMark{Boot: s.Boot, Nonce: s.Nonce}
	if err := lineage.Check(seen, lineage.Claim{Boot: req.Boot, Nonce: req.Nonce, Ancestors: req.Ancestors}); err != nil {
		return fmt.Errorf("%w: %w", refuse("store %d", s.Id), err)
	}
	return nil
}

// addStore reserves the next store ID and writes the store's record in one transaction. Thus no ID is given out
// twice, and a lost response wastes no ID.
func (t *Term) addStore(ctx context.Context, req *pdpb.RegisterRequest) (Store, error) {
	last, err := t.readNumber(ctx, lastStoreKey)
	if err != nil {
		return Store{}, err
	}
	id := ident.StoreID(last.value + 1)
	if id > ident.MaxStore {
		return Store{}, refuse("all %d store ids have been used", uint64(ident.MaxStore))
	}
	s := described(&metapb.Store{Id: uint64(id), DirectoryId: req.DirectoryId, State: metapb.StoreState_STORE_STATE_UP}, req)
	if err := t.inherit(ctx, s, ident.StoreID(req.Replaces)); err != nil {
		return Store{}, err
	}
	directory := directoryKey(req.DirectoryId)
	return t.writeStore(ctx, s,
		[]clientv3.Cmp{last.unchanged(), absent(directory), absent(storeKey(id))},
		[]clientv3.Op{last.put(uint64(id)), clientv3.OpPut(directory, encodeNumber(uint64(id)))})
}

// updateStore writes the record of a known store that registers again.
//
// It writes even if nothing has changed, because this may be a retry. The first attempt may have reached etcd but
// returned an error, so that the driver never announced the change. Writing again raises the record's revision, which
// makes the driver send out the list of stores again.
func (t *Term) updateStore(ctx context.Context, old Store, req *pdpb.RegisterRequest) (Store, error) {
	s := described(proto.CloneOf(old.Store), req)
	s.Ancestors = lineage.Recent(req.Ancestors)
	return t.writeStore(ctx, s, []clientv3.Cmp{unchanged(storeKey(ident.StoreID(s.Id)), old.Revision)}, nil)
}

func (t *Term) writeStore(ctx context.Context, s *metapb.Store, conditions []clientv3.Cmp, writes []clientv3.Op) (Store, error) {
	record, err := encode(s)
	if err != nil {
		return Store{}, err
	}
	writes = append(writes, clientv3.OpPut(storeKey(ident.StoreID(s.Id)), record))
	revision, err := t.commit(ctx, conditions, writes)
	return Store{s, revision}, err
}

func described(s *metapb.Store, req *pdpb.RegisterRequest) *metapb.Store {
	s.Addr, s.MetricsAddr = req.Addr, req.MetricsAddr
	s.Boot, s.Nonce = req.Boot, req.Nonce
	s.Labels = maps.Clone(req.Labels)
	return s
}
