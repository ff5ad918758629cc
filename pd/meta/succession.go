package meta

import (
	"cmp"
	"context"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

// inherit makes a new store the successor of the store whose place it takes, if any (R48, R75). The new store
// inherits the settings that an administrator gave the former store.
func (t *Term) inherit(ctx context.Context, s *metapb.Store, replaced ident.StoreID) error {
	former, err := t.predecessor(ctx, s.Addr, replaced)
	if err != nil || former == nil {
		return err
	}
	s.Weight = former.Weight
	s.GivenLabels = former.GivenLabels
	current, err := t.Level(ctx)
	if current >= level.Repair { // a driver of an older release would refuse the field (L12)
		s.Line = cmp.Or(former.Line, former.Id)
	}
	return err
}

// predecessor returns the store that was last recorded at an address and is still a member. Failing that, it returns
// the replaced store whose files the new store has set aside, or nil.
func (t *Term) predecessor(ctx context.Context, addr string, replaced ident.StoreID) (former *metapb.Store, err error) {
	resp, err := t.readPrefix(ctx, storePrefix, 0)
	if err != nil {
		return nil, err
	}
	records, err := decodeRecords(resp.Kvs, nil, nil)
	if err != nil {
		return nil, err
	}
	for _, s := range slices.Backward(records.StoresByRevision()) {
		if s.Addr == addr && s.State != metapb.StoreState_STORE_STATE_REMOVED {
			return s.Store, nil
		}
		if ident.StoreID(s.Id) == replaced && s.Replaced {
			former = s.Store
		}
	}
	return former, nil
}
