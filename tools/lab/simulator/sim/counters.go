package sim

import (
	"cmp"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

// Each workload has a part of its keys in namespaces. The counters of a replica must equal a scan of its
// space when it is installed from a snapshot or a split, and at the end of the run (R54, R55, R56).

// inSpreadNamespace returns a key in the given database of a spread namespace. The name becomes the key's hash tag.
func inSpreadNamespace(database int, name string) string {
	return fmt.Sprintf("__ns:spread__:%d:{%s}", database, name)
}

// inOneShardNamespace returns a key whose hash is that of its namespace.
func inOneShardNamespace(namespace string, database int, name string) string {
	return fmt.Sprintf("{__ns:%s__}%d:%s", namespace, database, name)
}

// plainKey returns one of the keys that clients put and delete. Key 0 lies outside any namespace, where a put
// need not read the key first.
func plainKey(shard ident.ShardID, number int) string {
	name := fmt.Sprintf("%d/%d", shard, number)
	if number == 0 {
		return name
	}
	return inSpreadNamespace(number%2, name)
}

func expiringKey(shard ident.ShardID) string { return inSpreadNamespace(1, fmt.Sprintf("%d/t", shard)) }

// countStepBytes returns a small budget for each Count command. Counting the existing data after the feature level is
// raised therefore takes many steps.
func countStepBytes(w *World) int {
	if w.collections != nil {
		return 64 << 10
	}
	return 1
}

// checkCounters checks that the namespace counters of each replica match its data. If the feature level has counters,
// it first waits until all replicas have counted their data.
func checkCounters(w *World) {
	incomplete := func(view engine.View) error {
		counters, err := fsm.ReadCounters(view, &kvpb.CountersRequest{})
		if err == nil && !counters.Complete && w.releases.level >= level.Counters {
			return fmt.Errorf("its counters are not complete %v after the last fault", settleTimeout)
		}
		return err
	}
	w.poll(settleTimeout, func() bool { return eachReplica(w, incomplete) == nil })
	if err := eachReplica(w, func(view engine.View) error { return cmp.Or(fsmtest.CheckCounters(view), incomplete(view)) }); err != nil {
		w.fail("%v", err)
	}
}

// eachReplica returns the first error that a check finds in the space of a member.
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
