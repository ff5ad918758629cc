package meta

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
)

// Synced is the sequence number up to which a store has reported its data as synced during one boot (R1). It is
// stored apart from the store's record, because each change of that record is sent to all stores and routers.
type Synced struct {
	Store    ident.StoreID `json:"store"`
	Boot     uint64        `json:"boot"`
	Sequence uint64        `json:"sequence"`
}

// ReadSynced returns what WriteSynced has stored last.
func (t *Term) ReadSynced(ctx context.Context) (all []Synced, err error) {
	err = t.readJSON(ctx, syncedKey, &all)
	return all, err
}

// WriteSynced replaces the list of how far each store has synced.
func (t *Term) WriteSynced(ctx context.Context, all []Synced) error {
	return t.writeJSON(ctx, syncedKey, all)
}
