package cluster

import (
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A cut is the hash at which a shard is split. The view only checks that a cut leaves each child enough hashes.
// pd/schedule/split_cut.go chooses the cut.

// RangeOf converts the range of a record.
func RangeOf(r *metapb.HashRange) partition.Range {
	return partition.Range{First: partition.Hash(r.GetFirst()), Last: partition.Hash(r.GetLast())}
}

// Width is the number of hashes in a range.
func Width(r partition.Range) uint64 { return uint64(r.Last-r.First) + 1 }

// TooNarrow reports whether a range has no room for two children.
func TooNarrow(r partition.Range) bool { return Width(r) < 2*MinShardHashes }

// Middle returns the hash that halves a range. A shard is split there unless another hash is given.
func Middle(r partition.Range) partition.Hash { return r.First + (r.Last-r.First)/2 }
