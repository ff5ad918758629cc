package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// HashesOf returns the hashes that keys with a prefix can have.
func HashesOf(prefix []byte) partition.Range {
	if tag := partition.Tag(prefix); len(tag) < len(prefix) {
		h := partition.Of(prefix) // all its keys share the tag
		return partition.Range{First: h, Last: h}
	}
	return partition.Whole
}

// Piece is the part of a scan that reads some hashes from one shard.
//
// The pieces of a scan never overlap, and each has its own position among the keys. A piece that
// has moved is divided again, and the new ones continue from its position. Pieces are never joined:
// if a parent returns, each piece of a child reads from the parent and keeps its own records.
type Piece struct {
	Pin    Pin
	Hashes partition.Range
	// partial is set if the shard also has other hashes.
	partial bool
}

// Divide returns one piece for each shard that owns some of the hashes.
func Divide(table *routes.Table, hashes partition.Range) []Piece {
	shards := table.Overlapping(hashes)
	pieces := make([]Piece, len(shards))
	for i, route := range shards {
		own := partition.Range{First: max(hashes.First, route.Range.First), Last: min(hashes.Last, route.Range.Last)}
		pieces[i] = Piece{Pin: PinOf(route), Hashes: own, partial: own != route.Range}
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
