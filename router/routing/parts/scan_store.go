package parts

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// AtStore returns the piece for a shard of a snapshot. ByStore groups it by the store that holds it.
func AtStore(store ident.StoreID, shard ident.ShardID, hashes partition.Range) Piece {
	return Piece{Pin: Pin{Shard: shard}, Hashes: hashes, route: &routes.Route{Leader: store, Epoch: &metapb.Epoch{}}}
}
