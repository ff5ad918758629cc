package cluster

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CheckLineage returns an error if a store registers from an old copy of its data directory (R1). Cluster health then
// shows the error.
//
// Unlike the other checks of a registration, this one needs the View. The View knows how far the store had synced its
// data, and the store's etcd record does not.
func (v *View) CheckLineage(req *pdpb.RegisterRequest) error {
	s := v.stores[ident.StoreID(req.Store)]
	if s == nil || s.record.DirectoryId != req.DirectoryId {
		return nil
	}
	// If this store has been replaced, its data directory is obsolete. Return an OldCopyError, which tells the
	// calling process to move the directory's files out of the way (R48).
	if s.record.Replaced {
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
