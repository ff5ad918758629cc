package optimistic

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// ExcessIfSpread returns a limit that the current job would exceed after a spreading, or nil (X54).
// Call it at the end of the run. It is free for a job of ordinary size that renames no collection.
func (tx *Tx) ExcessIfSpread() *layout.Excess {
	for _, r := range tx.renames {
		if excess := tx.excessOfRename(r); excess != nil {
			return excess
		}
	}
	if !tx.Extended() {
		return nil
	}
	var key []byte
	type part struct{ bytes, work int }
	parts, largest, oneHash := map[ident.ShardID]part{}, part{bytes: tx.large.longestPut}, true
	for _, e := range tx.entries {
		if !keyspace.InOneShard(e.key) {
			return nil
		}
		oneHash = oneHash && (key == nil || hashIfSpread(key) == hashIfSpread(e.key))
		key = e.key
		shard := tx.runner.config.ShardOf(keyspace.InOtherLayout(key))
		p := parts[shard]
		p.bytes += e.size().commitBytes
		for _, op := range e.ops {
			p.work += op.work
		}
		parts[shard], largest = p, part{max(largest.bytes, p.bytes), max(largest.work, p.work)}
	}
	switch {
	case oneHash:
	case largest.bytes > layout.ShardBytes.Allowed:
		return &layout.Excess{Key: key, Limit: layout.ShardBytes, Size: largest.bytes}
	case largest.work > layout.ShardWork.Allowed:
		return &layout.Excess{Key: key, Limit: layout.ShardWork, Size: largest.work}
	case tx.large.inPieces && largest.work > layout.CollectionWork.Allowed:
		return &layout.Excess{Key: key, Limit: layout.CollectionWork, Size: largest.work}
	case tx.large.inPieces:
		return &layout.Excess{Key: key, Limit: layout.CollectionBytes, Size: max(tx.large.opBytes, largest.bytes)}
	}
	return nil
}

func hashIfSpread(key []byte) partition.Hash { return partition.Of(keyspace.InOtherLayout(key)) }

// excessOfRename checks whether a commit could copy the collection, as it must between two hashes.
func (tx *Tx) excessOfRename(r rename) *layout.Excess {
	elements := int(tx.Len(r.to))
	if elements < minMeasuredElements || !keyspace.InOneShard(r.to) || hashIfSpread(r.from) == hashIfSpread(r.to) {
		return nil
	}
	if tx.entries[string(r.to)].typ == collection.SortedSet && elements > layout.RenamedMembers.Allowed {
		return &layout.Excess{Key: r.to, Limit: layout.RenamedMembers, Size: elements}
	}
	reply, d := write.ReplyOf(tx.readOnce(write.OpRead(r.from, collection.AppendOp(nil, &collection.Op{Code: collection.Footprint}))))
	if d != nil || int(reply.Decode().Int) <= layout.RenamedBytes.Allowed {
		return nil
	}
	return &layout.Excess{Key: r.to, Limit: layout.RenamedBytes, Size: int(reply.Decode().Int)}
}
