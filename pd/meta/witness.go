package meta

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
)

// Synced holds the RocksDB sequence number up to which a store has synced its data to disk. If the store restarts
// with a lower number, its data directory is an old copy (R1).
//
// The number changes often. It is therefore kept apart from metapb.Store, whose changes are sent to all stores and
// routers.
type Synced struct {
	Store    ident.StoreID `json:"store"`
	Boot     uint64        `json:"boot"`
	Sequence uint64        `json:"sequence"`
}

// ReadSynced returns, for each store, the RocksDB sequence number that was last recorded as synced to disk.
func (t *Term) ReadSynced(ctx context.Context) (all []Synced, err error) {
	err = t.readJSON(ctx, syncedKey, &all)
	return all, err
}

// WriteSynced records in etcd the RocksDB sequence number that each store has synced to disk. It replaces the whole
// list.
func (t *Term) WriteSynced(ctx context.Context, all []Synced) error {
	return t.writeJSON(ctx, syncedKey, all)
}
