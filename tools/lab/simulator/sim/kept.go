package sim

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// keptChecker fails the run if a store needlessly keeps the data of an obsolete replica.
//
// A store keeps such data if it may hold writes that the shard's current replicas lack. An administrator must then
// decide what to do with it (R63). Ordinary crashes, power failures, partitions, moves and splits must never make
// that necessary.
type keptChecker struct {
	// forced says that an administrator has forced a recovery.
	forced bool
	spaces map[keptSpace]bool
}

type keptSpace struct {
	store ident.StoreID
	space engine.Space
}

// recordKept saves the given write in b.kept if it is a localpb.Kept record. Such a record says that the store keeps
// an obsolete replica's data, which may hold the only copy of some writes. When the batch commits, the simulator
// checks whether that decision was justified.
func (b *tappedBatch) recordKept(key, value []byte) {
	if record := new(localpb.Kept); bytes.HasPrefix(key, []byte("kept/")) && proto.Unmarshal(value, record) == nil {
		b.kept = record
	}
}

func (k *keptChecker) check(n *node, record *localpb.Kept) {
	w := n.world
	w.tracef("store %v keeps %v", n.id, record)
	// The store has decided to keep an outdated replica's data for an administrator. Fail the run unless one of these
	// reasons applies:
	//   - An administrator has forced a recovery.
	//   - There was a recovery, and the store cannot prove that the data is safe to delete. Either the data is
	//     unreadable, or an old feature level has recorded too little about earlier generations.
	//   - The replica was removed while it waited for a snapshot, which has then taken it beyond its removal. The driver
	//     vouches only for the entries up to there. A damaged replica may have lost its log, and so its ID, meanwhile.
	p := n.reached(ident.ShardID(record.State.Shard))
	isOwn := func(id ident.PeerID) bool { return id.Store() == n.id }
	removed := p.conf.Left(ident.PeerID(n.rows[p.shard].GetPeer())) ||
		(slices.ContainsFunc(p.conf.Departed, isOwn) && !slices.ContainsFunc(p.conf.Members(), isOwn))
	overtaken := removed && p.installed > p.conf.Index
	unprovable := w.recovered > 0 && (record.State.Unreadable || w.releases.ofNewShards < level.Oldest)
	if !k.forced && !unprovable && !overtaken {
		w.fail("store %v keeps its copy of shard %d after ordinary faults, because %s", n.id, record.State.Shard, record.Reason)
	}
	if k.spaces == nil {
		k.spaces = map[keptSpace]bool{}
	}
	k.spaces[keptSpace{n.id, engine.Space(record.Space)}] = true
}
