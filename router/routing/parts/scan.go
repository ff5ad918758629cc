package parts

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// HashesOf returns the hashes that keys with a prefix can have.
func HashesOf(prefix []byte) partition.Range {
	if tag := partition.Tag(prefix); len(tag) < len(prefix) {
		h := partition.Of(prefix) // all keys with this prefix share its hash tag
		return partition.Range{First: h, Last: h}
	}
	return partition.Whole
}

// Piece is the part of a scan that reads a range of hashes from one shard.
//
// The pieces of a scan never overlap, and each has its own position among the keys. When a piece's shard splits, the
// piece is divided, and the new pieces continue from its position. Pieces are never joined. If a split is undone,
// each child's piece reads from the parent and keeps only the records of its own hashes.
type Piece struct {
	Pin    Pin
	Hashes partition.Range
	// partial is set if the shard also owns hashes outside this piece.
	partial bool
	// route is nil unless Divide made the piece.
	route *routes.Route
}

// Divide returns one piece for each shard that owns some of the hashes.
func Divide(table *routes.Table, hashes partition.Range) []Piece {
	shards := table.Overlapping(hashes)
	pieces := make([]Piece, len(shards))
	for i, route := range shards {
		own := partition.Range{First: max(hashes.First, route.Range.First), Last: min(hashes.Last, route.Range.Last)}
		pieces[i] = Piece{Pin: PinOf(route), Hashes: own, partial: own != route.Range, route: route}
	}
	return pieces
}

// Own removes the records of other pieces from a page of the shard, in place.
func (p Piece) Own(records []*kvpb.Record) []*kvpb.Record {
	if !p.partial {
		return records
	}
	return slices.DeleteFunc(records, func(r *kvpb.Record) bool { return !p.Hashes.Contains(partition.Of(r.Key)) })
}

// maxGroup bounds the shards of one request.
const maxGroup = 256

// ByLeader groups the pieces that one store can merge into a page. Those are the pieces that cover a whole shard
// which the store leads. Each group is in ascending order. Every other piece is a group of its own.
func ByLeader(pieces []Piece) (groups [][]Piece) {
	filling := map[ident.StoreID]int{} // for each leader, the index of the group that is being filled
	for i, p := range pieces {
		if p.partial || p.route == nil || p.route.Leader == 0 {
			groups = append(groups, pieces[i:i+1:i+1])
			continue
		}
		at, known := filling[p.route.Leader]
		if !known || len(groups[at]) == maxGroup {
			at = len(groups)
			filling[p.route.Leader] = at
			groups = append(groups, nil)
		}
		groups[at] = append(groups[at], p)
	}
	for _, group := range groups {
		slices.SortFunc(group, func(a, b Piece) int { return cmp.Compare(a.Pin.Shard, b.Pin.Shard) })
	}
	return groups
}

// Others lists the shards of a group other than the target shard, for a request that asks the target's store to merge
// them all.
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

// Covered divides a group into the pieces that a page covers, and the pieces that the page leaves out. The argument
// target is the shard to which the request went. The result reuses the memory of the group.
func Covered(group []Piece, target ident.ShardID, page *kvpb.ScanPageResponse) (covered, leftOut []Piece) {
	if page.Merged && len(page.LeftOut) == 0 {
		return group, nil
	}
	covered = group[:0]
	for _, p := range group {
		if page.Merged && slices.Contains(page.LeftOut, uint64(p.Pin.Shard)) || !page.Merged && p.Pin.Shard != target {
			leftOut = append(leftOut, p)
		} else {
			covered = append(covered, p)
		}
	}
	return covered, leftOut
}
