package cluster

import (
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A cut is the hash at which a shard is split. pd/schedule/split_cut.go chooses the cut. This package only checks
// that both new shards get enough hashes.

// RangeOf converts a hash range from its protobuf form.
func RangeOf(r *metapb.HashRange) partition.Range {
	return partition.Range{First: partition.Hash(r.GetFirst()), Last: partition.Hash(r.GetLast())}
}

// Width is the number of hashes in a range.
func Width(r partition.Range) uint64 { return uint64(r.Last-r.First) + 1 }

// TooNarrow reports whether a hash range is too small to be split into two shards.
func TooNarrow(r partition.Range) bool { return Width(r) < 2*MinShardHashes }

// Middle returns the hash that halves a range. A shard is split there unless another hash is given.
func Middle(r partition.Range) partition.Hash { return r.First + (r.Last-r.First)/2 }
