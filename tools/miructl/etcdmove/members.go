package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Members is a running etcd. Its leases have no revisions, so they are read before the keys, and again for a key whose
// lease is new.
type Members struct{ *importer.Etcd }

func (m Members) read(ctx context.Context, terminal admin.Terminal, to *contents) (err error) {
	defer terminal.BeginStep("reading the source", -1, to.seen.Load)()
	if err := m.Connect(ctx); err != nil {
		return err
	}
	if err := m.readLeases(ctx, to); err != nil {
		return err
	}
	to.Revision, err = m.Scan(ctx, "", func(kv *mvccpb.KeyValue) error {
		to.seen.Add(1)
		if kv.Lease == 0 || to.hasLease(kv.Lease) {
			return to.addKey(kv)
		}
		return m.addWithNewLease(ctx, kv, to)
	})
	if errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("%w, or import a --snapshot-file", err)
	}
	return err
}

func (m Members) readLeases(ctx context.Context, to *contents) error {
	ids, err := m.Leases(ctx)
	if err != nil {
		return err
	}
	var adding sync.Mutex
	return bulk.Singly(ids, func(id int64) error {
		ttl, err := m.GrantedTTL(ctx, id)
		to.seen.Add(1)
		if ttl > 0 {
			adding.Lock()
			defer adding.Unlock()
			to.addLease(id, ttl)
		}
		return err
	})
}

// addWithNewLease leaves out a key whose lease has ended since the revision that is read. Without the lease, it would
// stay for ever.
func (m Members) addWithNewLease(ctx context.Context, kv *mvccpb.KeyValue, to *contents) error {
	ttl, err := m.GrantedTTL(ctx, kv.Lease)
	if err != nil {
		return err
	}
	if ttl > 0 {
		to.addLease(kv.Lease, ttl)
		return to.addKey(kv)
	}
	if orphan, err := m.IsCurrent(ctx, kv); err != nil || !orphan {
		return err
	}
	return to.addKey(kv)
}

func (m Members) changed(ctx context.Context, _ *contents) (bool, error) { return m.Changed(ctx) }
