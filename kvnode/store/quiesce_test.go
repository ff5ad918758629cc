package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

// quiescedCount counts the quiesced replicas of all stores.
func (c *cluster) quiescedCount() (n int) {
	for _, s := range c.stores {
		n += int(s.quiescedCount.Load())
	}
	return n
}

// leaderOf is the store that leads a shard in its own view, 0 if none does.
func (c *cluster) leaderOf(shard uint64) ident.StoreID {
	for id, s := range c.stores {
		if s.leads(shard) {
			return id
		}
	}
	return 0
}

func TestIdleGroupQuiescesAndWakesOnRequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 4)
		c.write(8)
		c.eventually("all replicas quiesce", func() bool { return c.quiescedCount() == 12 })
		c.eventually("a write is seen to wake its group, before that quiesces again", func() bool {
			c.ask(1, putCall("k", "v"))
			return c.quiescedCount() < 12
		})
		c.expect(8)
		c.eventually("all replicas quiesce again", func() bool { return c.quiescedCount() == 12 })
	})
}

func TestAnUnconfirmedReadWakesOnlyALeaderWithoutAMajority(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.ask(1, putCall("k", "v"))
		c.eventually("all replicas quiesce", func() bool { return c.quiescedCount() == 3 })
		leader := c.leaderOf(1)
		if got := c.call(leader, 1, unconfirmedGetCall("k")); !got.GetGet().GetFound() || c.quiescedCount() != 3 {
			t.Errorf("the read got %v, and left %d replicas quiesced", got, c.quiescedCount())
		}
		c.isolate(leader)
		c.eventually("the leader steps down", func() bool { return c.call(leader, 1, unconfirmedGetCall("k")).GetError() != nil })
	})
}

// No request arrives: the followers miss the heartbeats of their leader's store.
func TestQuiescedGroupReplacesADeadLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		c.eventually("all replicas quiesce", func() bool { return c.quiescedCount() == 3 })
		former := c.leaderOf(1)
		c.stop(former)
		c.eventually("another leader", func() bool { l := c.leaderOf(1); return l != 0 && l != former })
		c.eventually("the two that are left quiesce without the third", func() bool { return c.quiescedCount() == 2 })
	})
}

// No request arrives: the leader misses the heartbeats of its followers' stores.
func TestAQuiescedLeaderStepsDownWhenItIsAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		c.eventually("all replicas quiesce", func() bool { return c.quiescedCount() == 3 })
		leader := c.leaderOf(1)
		c.stop(leader%3 + 1)
		time.Sleep(10 * time.Second) // virtual time, in which nothing must happen
		if c.leaderOf(1) != leader || c.quiescedCount() != 2 {
			t.Fatal("the loss of one follower has disturbed the group")
		}
		c.stop((leader+1)%3 + 1)
		c.eventually("the leader steps down", func() bool { return c.leaderOf(1) == 0 })
	})
}

type resizedView struct {
	engine.View
	bytes uint64
}

func (v *resizedView) Size() engine.Size { return engine.Size{Bytes: v.bytes} }

func TestReportsShowAWriteAtOnceAndACompactionOfAQuiescedReplicaLater(t *testing.T) {
	x := newTxnRig(t)
	view := &resizedView{View: x.handle().view}
	x.handle().view = view
	expect := func(when string, stored, want uint64) {
		t.Helper()
		view.bytes = stored
		if got := x.Report()[0].Bytes; got != want {
			t.Errorf("%s: %d bytes are reported, want %d", when, got, want)
		}
	}
	x.pass(3 * time.Second)
	expect("at first", 2, 2)
	expect("after a compaction", 1, 2)
	x.pass(idleSizeAgeMs * time.Millisecond)
	expect("later", 1, 1)
	x.must(putCall("a", "1"))
	expect("after a write", 3, 3)
}
