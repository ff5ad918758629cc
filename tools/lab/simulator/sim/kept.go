package sim

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// keptChecker fails a run in which a store needlessly keeps a replica's old data instead of deleting it (R63). An
// administrator must deal with each such copy, so crashes, power failures, partitions, moves and splits must leave
// none.
type keptChecker struct {
	// forced says that an administrator has forced a recovery.
	forced bool
	spaces map[keptSpace]bool
}

type keptSpace struct {
	store ident.StoreID
	space engine.Space
}

// recordKept inspects a write to the store's local records. If the write is a localpb.Kept record, which says that
// the store keeps a replica's old data, the batch remembers that record.
func (b *tappedBatch) recordKept(key, value []byte) {
	if record := new(localpb.Kept); bytes.HasPrefix(key, []byte("kept/")) && proto.Unmarshal(value, record) == nil {
		b.kept = record
	}
}

func (k *keptChecker) check(n *node, record *localpb.Kept) {
	w := n.world
	w.tracef("store %v keeps %v", n.id, record)
	// After a recovery, a store may be unable to prove that its copy is redundant: the copy may be unreadable, or
	// the feature level may record too little about earlier generations.
	unprovable := w.recovered > 0 && (record.State.Unreadable || newReleases(w.seed).level < level.Repair)
	if !k.forced && !unprovable {
		w.fail("store %v keeps its copy of shard %d after ordinary faults, because %s", n.id, record.State.Shard, record.Reason)
	}
	if k.spaces == nil {
		k.spaces = map[keptSpace]bool{}
	}
	k.spaces[keptSpace{n.id, engine.Space(record.Space)}] = true
}
