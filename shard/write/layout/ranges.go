package layout

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	// FewRanges may span all shards in any cluster, however long their bounds are. Released routers allow that many.
	FewRanges = 64
	// copyBytes is what a store holds for a range besides its bounds: its lock, and its framing in the stored part.
	copyBytes = 144
	// maxNarrowBytes is a quarter of what the smallest store holds for all transactions that are not wide (X3).
	maxNarrowBytes = 2 << 20
)

// FanOut is the cost of a transaction's ranges that span all shards. Each shard gets a copy of each (X36).
type FanOut struct {
	Ranges, Shards int
	// Bytes is the size of all copies.
	Bytes int
}

// FanOutOf measures a transaction, which may be nil.
func FanOutOf(txn *kvpb.TxnRequest, shards int) FanOut {
	f := FanOut{Shards: shards}
	for r := range write.Ranges(txn) {
		f.add(write.Bounds(r))
	}
	return f
}

func (f *FanOut) add(start, end []byte) {
	if partition.OfKeys(start, end) == partition.Whole {
		f.Ranges++
		f.Bytes += f.Shards * (copyBytes + len(start) + len(end))
	}
}

// IsWide reports whether the copies need the time and the memory of a wide attempt. Otherwise a store could refuse the
// later parts of every attempt, because the earlier ones fill its memory.
func (f FanOut) IsWide() bool { return f.Ranges > FewRanges && f.Bytes > maxNarrowBytes }

func (f FanOut) isTooLarge() bool { return f.Ranges > FewRanges && f.Bytes > RangeCopies.Allowed }

// Check refuses a transaction that exceeds [RangeCopies].
func (f FanOut) Check() *kvpb.ErrorDetail {
	if !f.isTooLarge() {
		return nil
	}
	return redislimit.Request.Detail(
		"the transaction compares %d ranges that span all %d shards, and their copies exceed %d MiB; nothing was written: "+
			"compare at most %d such ranges at once, or keep each within one {tag}",
		f.Ranges, f.Shards, RangeCopies.Allowed>>20, MostRanges(f.Shards, (f.Bytes/f.Shards+f.Ranges-1)/f.Ranges-copyBytes))
}

// MostRanges returns how many ranges may span all shards, if the two bounds of each have that many bytes together. The
// limit on all ranges of a transaction may be lower.
func MostRanges(shards, boundBytes int) int {
	return max(FewRanges, RangeCopies.Allowed/(max(1, shards)*(copyBytes+boundBytes)))
}

// ExcessOfRanges returns nil unless a spreading would make the transaction exceed [RangeCopies].
func ExcessOfRanges(txn *kvpb.TxnRequest, shards int) *Excess {
	if len(txn.GetCompare()) <= FewRanges {
		return nil
	}
	f := FanOut{Shards: shards}
	var key []byte
	for r := range write.Ranges(txn) {
		start, end := write.Bounds(r)
		if keyspace.InOneShard(start) {
			key, start, end = start, keyspace.InOtherLayout(start), keyspace.InOtherLayout(end)
		}
		f.add(start, end)
	}
	if key == nil || !f.isTooLarge() {
		return nil
	}
	return &Excess{key, RangeCopies, f.Bytes}
}
