package meta

import (
	"cmp"
	"context"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// inherit checks whether the new store s takes the place of an earlier store (R48, R75). If so, s gets the weights and
// labels that an administrator gave the earlier store.
func (t *Term) inherit(ctx context.Context, s *metapb.Store, replaced ident.StoreID) error {
	former, err := t.predecessor(ctx, s.Addr, replaced)
	if err != nil || former == nil {
		return err
	}
	s.Weight = former.Weight
	s.LeaderWeight, s.LeaderWeightUntilMs = former.LeaderWeight, former.LeaderWeightUntilMs
	s.GivenLabels = former.GivenLabels
	// Set s.Line to the first store in the series of replacements. For example, if store 7 replaces 4, and 9 replaces
	// 7, then 7 and 9 have Line 4.
	s.Line = cmp.Or(former.Line, former.Id)
	return nil
}

// predecessor returns the store that a new store replaces, or nil. It prefers the latest store at the same address,
// ignoring removed stores. Failing that, it returns the store with the ID "replaced". A process passes its old ID
// there if it has started over because its data was unusable.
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
