package optimistic

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Excess is a limit that a job in a namespace of one shard would exceed if the namespace were spread (X54).
type Excess struct {
	// Key is one of the job's keys.
	Key []byte
	// Limit is the unit of the two numbers.
	Limit         string
	Allowed, Size int
}

// ExcessIfSpread returns a limit that the current job would exceed after a spreading at the newest feature level, or
// nil. Call it at the end of the run. It is free for a job of ordinary size that renames no collection.
func (tx *Tx) ExcessIfSpread() *Excess {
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
	parts, largest, oneHash := map[ident.ShardID]part{}, part{}, true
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
	case largest.bytes > MaxCommitBytes:
		return &Excess{key, "bytes written to one shard", MaxCommitBytes, largest.bytes}
	case largest.work > command.MaxWideWork:
		return &Excess{key, "bytes of work in one shard", command.MaxWideWork, largest.work}
	case tx.large.inPieces && largest.work > command.MaxOutput:
		return &Excess{key, "bytes of work to store one collection", command.MaxOutput, largest.work}
	case tx.large.inPieces:
		return &Excess{key, "bytes that one write of a collection reads or returns", MaxCommitBytes, max(tx.large.opBytes, largest.bytes)}
	}
	return nil
}

func hashIfSpread(key []byte) partition.Hash { return partition.Of(keyspace.InOtherLayout(key)) }

// excessOfRename checks whether a commit could copy the collection, as it must between two hashes.
func (tx *Tx) excessOfRename(r rename) *Excess {
	elements := int(tx.Len(r.to))
	if elements < minMeasuredElements || !keyspace.InOneShard(r.to) || hashIfSpread(r.from) == hashIfSpread(r.to) {
		return nil
	}
	if tx.entries[string(r.to)].typ == collection.SortedSet && elements > maxCopiedMembers {
		return &Excess{r.to, "members of a renamed sorted set", maxCopiedMembers, elements}
	}
	reply, d := write.ReplyOf(tx.readOnce(write.OpRead(r.from, collection.AppendOp(nil, &collection.Op{Code: collection.Footprint}))))
	if d != nil || reply.Decode().Int <= MaxCommitBytes {
		return nil
	}
	return &Excess{r.to, "bytes of a renamed collection", MaxCommitBytes, int(reply.Decode().Int)}
}
