package cluster

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CheckLineage refuses a store that registers from an old copy of its data directory (R1), and notes the refusal for
// cluster health. Unlike the record in etcd, the view knows what the store's last boot has synced. Requests that are
// wrong in other ways pass here, and are refused when the store is registered in etcd.
func (v *View) CheckLineage(req *pdpb.RegisterRequest) error {
	s := v.stores[ident.StoreID(req.Store)]
	if s == nil || s.record.DirectoryId != req.DirectoryId {
		return nil
	}
	if s.record.Replaced { // this refusal leads the process to set its files aside (R48)
		return &lineage.OldCopyError{Detail: &metapb.OldCopy{SeenBoot: s.record.Boot, Cause: "the store has been replaced"}}
	}
	if s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
		return nil
	}
	seen := &metapb.BootMark{Boot: s.record.Boot, Nonce: s.record.Nonce, Sequence: s.synced}
	s.oldCopy = lineage.Check(seen, lineage.Claim{Boot: req.Boot, Nonce: req.Nonce, Ancestors: req.Ancestors})
	if s.oldCopy != nil {
		return fmt.Errorf("store %d: %w", req.Store, s.oldCopy)
	}
	return nil
}
