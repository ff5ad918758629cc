package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// stored counts the records of a space that have a prefix.
func stored(t testing.TB, view engine.View, prefix keys.Prefix) (n int) {
	t.Helper()
	it, err := view.Iterate(prefix.Bounds())
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	return n
}

func TestALeaderReclaimsAllNodesWithinATickAndThenQuiesces(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("stays", 100, "a"))
	kept := stored(t, x.handle().view, keys.Nodes)
	for round := range 2 { // the second begins at a quiesced group, behind the first one's records
		x.must(fillCall("large", 8000, "b"))
		x.must(deleteCall("large"))
		if n := stored(t, x.handle().view, keys.Nodes); n < kept+600 {
			t.Fatalf("the deletion itself has left %d nodes", n)
		}
		x.pass(x.config.TickEvery)
		if nodes, garbage := stored(t, x.handle().view, keys.Nodes), stored(t, x.handle().view, keys.Garbage); nodes != kept || garbage != 0 {
			t.Fatalf("round %d left %d nodes of %d, and %d garbage records", round, nodes, kept, garbage)
		}
		x.pass(3 * time.Second)
		if !x.driver.Quiesced(1) {
			t.Fatal("the group stays awake")
		}
	}
}

func TestAtALowDiskCollectionsOnlyShrink(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	x.SetDiskRoom(roomLow)
	x.wantRefusal(x.send(opCall("h", collection.HSet, "new", "v")), reasonFull, "almost full")
	x.must(opCall("h", collection.HDel, "1"))
	x.must(opCall("h", collection.HLen))
	x.must(deleteCall("h"))
	x.pass(time.Second)
	if n := stored(t, x.handle().view, keys.Nodes); n != 0 {
		t.Errorf("%d nodes are left", n)
	}
}

func TestGarbageThatStaysIsAProblem(t *testing.T) {
	stalled := false
	x := newTxnRig(t, func(c *Config) { c.Stalled = func() bool { return stalled } })
	x.must(fillCall("h", 8000, "a"))
	x.must(deleteCall("h"))
	x.driver.Tick()
	for all := stored(t, x.handle().view, keys.Nodes); stored(t, x.handle().view, keys.Nodes) == all; { // until the first Reclaim
		x.driver.Work(0)
		x.driver.Apply(0)
	}
	stalled = true
	x.driver.Tick()
	stuck := func() bool { return (&pdpb.StoreStats{Problems: x.Problems()}).HasProblem(pdpb.ProblemGarbageStuck) }
	x.pass(3 * time.Second)
	if age := x.garbageAge(); age < 2*time.Second || age > 3*time.Second || stuck() {
		t.Fatalf("after 3 s the age is %v, with the problems %v", age, x.Problems())
	}
	x.nowMs += uint64((10 * time.Minute).Milliseconds())
	x.pass(time.Second)
	if !stuck() {
		t.Fatalf("at the age %v the problems are %v", x.garbageAge(), x.Problems())
	}
	stalled = false
	x.pass(2 * time.Second)
	if x.garbageAge() != 0 || stuck() {
		t.Errorf("afterwards the age is %v, with the problems %v", x.garbageAge(), x.Problems())
	}
}

// inspect calls look with the view of a running replica, and reports false if there is none.
func (c *cluster) inspect(store ident.StoreID, shard uint64, look func(engine.View) bool) (holds bool) {
	c.stores[store].update(ident.ShardID(shard), func(l *lifecycle) { holds = l.running != nil && look(l.running.view) })
	return holds
}

// awaitNoGarbage also checks that each node of each replica belongs to a collection.
func (c *cluster) awaitNoGarbage(shard uint64) {
	for id := range c.stores {
		c.eventually("the garbage is reclaimed", func() bool {
			return c.inspect(id, shard, func(view engine.View) bool {
				if err := fsmtest.CheckCollections(view); err != nil {
					c.t.Errorf("store %v, shard %d: %v", id, shard, err)
				}
				return stored(c.t, view, keys.Garbage) == 0
			})
		})
	}
}

func TestASnapshotCarriesCollectionsWhoseStaleReadsTheFollowerServes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.retain = keepLittle
		})
		c.ask(1, fillCall("gone", 500, "a"))
		away, e := c.leaveBehind()
		c.ask(1, fillCall("h", 500, "b"))
		c.ask(1, deleteCall("gone"))
		c.start(away, e)
		c.caughtUp(away)
		c.awaitNoGarbage(1)
		read := opCall("h", collection.HVals)
		read.GetGet().Stale = &kvpb.Stale{MaxAgeMs: 600_000}
		var got *kvpb.Response
		c.eventually("the follower answers", func() bool {
			got = c.call(away, 1, read)
			return got.GetGet().GetFound()
		})
		if values := letters(replyIn(t, got)); values != "b500" {
			t.Errorf("got %s", values)
		}
	})
}

func TestChildrenGetTheCollectionsAndReclaimTheGarbageOfTheirParent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		for i := range 8 {
			x.ask(1, fillCall(fmt.Sprint("h", i), 100, "a"))
		}
		x.prepare()
		x.copy(1, 2, 3)
		for i := range 4 { // the track carries these
			x.ask(1, fillCall(fmt.Sprint("h", i), 200, "b"))
			x.ask(1, fillCall(fmt.Sprint("gone", i), 3000, "c"))
		}
		_, wait := x.holdWait()
		for i := range 4 {
			x.ask(1, deleteCall(fmt.Sprint("gone", i)))
		}
		children := x.end(1, 2, 3)
		if d := (<-wait).GetError(); len(d.GetSuccessors()) != 2 && d.GetReason() != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("the Wait got %v", d)
		}
		for i, want := range []string{"b200", "b200", "b200", "b200", "a100", "a100", "a100", "a100"} {
			key := fmt.Sprint("h", i)
			child := children[partition.Of([]byte(key))>>31]
			var got *kvpb.Response
			var store ident.StoreID
			x.eventually("the child answers", func() bool {
				store = store%3 + 1
				got = x.callChild(store, child, opCall(key, collection.HVals))
				return got.GetError() == nil
			})
			if values := letters(replyIn(t, got)); values != want {
				t.Errorf("%s has %s, want %s", key, values, want)
			}
		}
		for _, child := range children {
			x.awaitNoGarbage(child.Id)
		}
	})
}
