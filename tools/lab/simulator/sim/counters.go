package sim

import (
	"cmp"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

// Each workload puts some of its keys in namespaces, and each replica counts the keys and bytes of every namespace.
// These counters must match a scan of the replica's data. The simulator checks that when a replica gets its data from
// a snapshot or a split, and at the end of the run (R54, R55, R56).

// inSpreadNamespace returns a key in the given Redis database of a namespace whose keys are spread over all shards.
// The given name becomes the key's hash tag.
func inSpreadNamespace(database int, name string) string {
	return fmt.Sprintf("__ns:spread__:%d:{%s}", database, name)
}

// inOneShardNamespace returns a key in a namespace that keeps all its keys in one shard. The namespace is the key's
// hash tag.
func inOneShardNamespace(namespace string, database int, name string) string {
	return fmt.Sprintf("{__ns:%s__}%d:%s", namespace, database, name)
}

// plainKey returns one of the keys that clients put and delete. The key is in a namespace, unless "number" is 0. Both
// cases need testing, because only a put in a namespace must read the old value to update usage counters.
func plainKey(shard ident.ShardID, number int) string {
	name := fmt.Sprintf("%d/%d", shard, number)
	if number == 0 {
		return name
	}
	return inSpreadNamespace(number%2, name)
}

func expiringKey(shard ident.ShardID) string { return inSpreadNamespace(1, fmt.Sprintf("%d/t", shard)) }

// countStepBytes returns how many bytes a shard scans per step when it initializes the usage counters of its
// namespaces. A shard does that after the upgrade that introduces these counters. The value is small, so that the
// scan takes many steps.
func countStepBytes(w *World) int {
	if w.collections != nil {
		return 64 << 10
	}
	return 1
}

// checkCounters checks that each replica's counts of keys and bytes per namespace match its data. It first waits
// until all replicas have finished counting their existing keys.
func checkCounters(w *World) {
	incomplete := func(view engine.View) error {
		counters, err := fsm.ReadCounters(view, &kvpb.CountersRequest{})
		if err == nil && !counters.Complete {
			return fmt.Errorf("its counters are not complete %v after the last fault", settleTimeout)
		}
		return err
	}
	w.poll(settleTimeout, func() bool { return eachReplica(w, incomplete) == nil })
	if err := eachReplica(w, func(view engine.View) error { return cmp.Or(fsmtest.CheckCounters(view), incomplete(view)) }); err != nil {
		w.fail("%v", err)
	}
}

func eachReplica(w *World, check func(engine.View) error) error {
	for _, id := range w.shardIDs() {
		for _, m := range w.shape.members[id-1] {
			n := w.nodes[m]
			view, err := n.engine.View(engine.Space(n.rows[id].GetSpace()))
			if err == nil {
				err = check(view)
				view.Release()
			}
			if err != nil {
				return fmt.Errorf("store %v, shard %v: %w", n.id, id, err)
			}
		}
	}
	return nil
}
