package parts

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// HashesOf returns the range of hashes that keys with the given prefix can have. That is a single hash if the prefix
// contains a whole hash tag, and otherwise all hashes.
func HashesOf(prefix []byte) partition.Range {
	if tag := partition.Tag(prefix); len(tag) < len(prefix) {
		h := partition.Of(prefix) // all keys with this prefix share its hash tag
		return partition.Range{First: h, Last: h}
	}
	return partition.Whole
}

// Piece is the part of a scan that reads a range of hashes from one shard.
//
// The pieces of a scan never overlap, and each advances through its keys independently. When a shard splits, its
// piece is divided, and the new pieces continue after the same key. Pieces are never merged. If a split is undone,
// both pieces read from the parent shard, and each keeps only the records in its own hash range.
type Piece struct {
	Pin    Pin
	Hashes partition.Range
	// First, if not zero, is the store that a stale read of the piece tries first. See Aim.
	First ident.StoreID
	// partial is set if the field Hashes covers only some of the shard's range.
	partial bool
	// route is the shard's route. Only Divide sets it; otherwise it is nil.
	route *routes.Route
}

// Divide divides a scan of the given hashes into one Piece for each shard that owns some of them.
func Divide(table *routes.Table, hashes partition.Range) []Piece {
	shards := table.Overlapping(hashes)
	pieces := make([]Piece, len(shards))
	for i, route := range shards {
		own := partition.Range{First: max(hashes.First, route.Range.First), Last: min(hashes.Last, route.Range.Last)}
		pieces[i] = Piece{Pin: PinOf(route), Hashes: own, partial: own != route.Range, route: route}
	}
	return pieces
}

// Own returns only the records whose keys hash into p.Hashes. It filters the slice in place. Filtering is needed if
// p.Hashes is narrower than the shard's range, because a shard returns records from its whole range.
func (p Piece) Own(records []*kvpb.Record) []*kvpb.Record {
	if !p.partial {
		return records
	}
	return slices.DeleteFunc(records, func(r *kvpb.Record) bool { return !p.Hashes.Contains(partition.Of(r.Key)) })
}

// maxGroup is the most shards that one scan request may ask a store to read.
const maxGroup = 256

// Aim sets the field First of pieces that Divide has returned, to the store that "choose" returns for each one's route.
func Aim(pieces []Piece, choose func(*routes.Route) ident.StoreID) {
	for i := range pieces {
		pieces[i].First = choose(pieces[i].route)
	}
}

// ByStore groups the pieces of a scan by the store that they ask first, so that one request can read a whole group.
// That store is the leader, unless Aim has chosen another. Each group is sorted by shard ID. A piece stays alone if its
// store is unknown, or if it covers only some of its shard's hash range.
func ByStore(pieces []Piece) (groups [][]Piece) {
	filling := map[ident.StoreID]int{} // for each store, the index of the group that is being filled
	for i, p := range pieces {
		store := p.store()
		if p.partial || store == 0 {
			groups = append(groups, pieces[i:i+1:i+1])
			continue
		}
		at, known := filling[store]
		if !known || len(groups[at]) == maxGroup {
			at = len(groups)
			filling[store] = at
			groups = append(groups, nil)
		}
		groups[at] = append(groups[at], p)
	}
	for _, group := range groups {
		slices.SortFunc(group, func(a, b Piece) int { return cmp.Compare(a.Pin.Shard, b.Pin.Shard) })
	}
	return groups
}

func (p Piece) store() ident.StoreID {
	if p.route == nil {
		return 0
	}
	return cmp.Or(p.First, p.route.Leader)
}

// AtFollower reports whether Aim has chosen a store other than the leader.
func (p Piece) AtFollower() bool { return p.First != 0 && p.First != p.route.Leader }

// Others lists all shards of the group except "target". A scan request to "target" carries this list, in order to
// read several shards of one store at once. The store merges the records of all these shards into one page.
func Others(group []Piece, target ident.ShardID) *kvpb.Targets {
	n := len(group) - 1
	others := &kvpb.Targets{Shards: make([]uint64, 0, n), Generations: make([]uint32, 0, n), Versions: make([]uint64, 0, n)}
	for _, p := range group {
		if p.Pin.Shard != target {
			others.Shards = append(others.Shards, uint64(p.Pin.Shard))
			others.Generations = append(others.Generations, p.route.Epoch.Generation)
			others.Versions = append(others.Versions, p.Pin.Version)
		}
	}
	return others
}

// Covered reports which shards a scan response includes. One request can ask a store for a whole group of shards, but
// the store may leave some out. "target" is the shard to which the request was addressed. The first result reuses the
// memory of "group".
func Covered(group []Piece, target ident.ShardID, page *kvpb.ScanPageResponse) (covered, leftOut []Piece) {
	if page.Merged && len(page.LeftOut) == 0 {
		return group, nil
	}
	covered = group[:0]
	for _, p := range group {
		if (page.Merged && slices.Contains(page.LeftOut, uint64(p.Pin.Shard))) || (!page.Merged && p.Pin.Shard != target) {
			leftOut = append(leftOut, p)
		} else {
			covered = append(covered, p)
		}
	}
	return covered, leftOut
}
