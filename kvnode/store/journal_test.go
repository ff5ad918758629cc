package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// newJournalCluster returns a cluster that sends no snapshots, and in which store 3 lacks several responses' worth of entries.
func newJournalCluster(t *testing.T) *cluster {
	c := newClusterWith(t, 1, func(c *cluster) {
		c.config = func(config *Config) { config.PeerLevel = func(ident.StoreID) level.Level { return level.Newest } }
	})
	c.refuse.Store(1 << 40)
	c.write(5)
	c.seal(1, 1, 3)
	for i := range 5 {
		c.ask(1, putCall(fmt.Sprint("large", i), strings.Repeat("v", 400<<10)))
	}
	c.write(10)
	return c
}

// cutPower restarts all stores without their logs. They have synced their states.
func (c *cluster) cutPower() {
	c.osBoot += "+"
	var starts []func()
	for id := ident.StoreID(1); id <= 3; id++ {
		e := c.stop(id)
		starts = append(starts, func() { c.start(id, e.MachineCrash(e.Unsynced())) })
	}
	for _, start := range starts {
		start()
	}
}

// beginOn starts a generation on some of its members.
func (c *cluster) beginOn(promised *metapb.Shard, ids ...ident.StoreID) {
	c.t.Helper()
	for _, id := range ids {
		c.eventually(fmt.Sprint("store ", id, " begins the generation"), func() bool {
			c.instruct(id, promised, &pdpb.Form{})
			return c.report(id).GetEpoch().GetGeneration() == promised.Generation
		})
	}
	c.generation = promised.Generation
}

// expectEqualSpaces compares all records of the replicas, with their states and configurations.
func (c *cluster) expectEqualSpaces() {
	c.t.Helper()
	dump := func(id ident.StoreID) string {
		e := c.parts[id].engine
		view, err := e.View(e.Spaces()[1])
		c.must(err)
		defer view.Release()
		it, err := view.Export()
		c.must(err)
		defer it.Close()
		var all strings.Builder
		for ok := it.First(); ok; ok = it.Next() {
			all.Write(it.Key())
			all.Write(it.Value())
		}
		return all.String()
	}
	c.eventually("the replicas are equal", func() bool { return dump(1) == dump(3) && dump(2) == dump(3) })
}

func TestRecoverySendsOnlyTheMissingEntries(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newJournalCluster(t)
		for _, s := range c.stores {
			s.NoteClusterLevel(level.Newest)
		}
		c.eventually("the level is raised", func() bool { return c.report(1).Level == uint32(level.Newest) })
		c.cutPower()
		reports := c.seal(1, 1, 1, 2, 3)
		promised := c.formation(2, 1, reports)
		c.beginOn(promised, 3) // the others are still sealed
		c.recoverShard(promised)
		c.expect(10)
		c.expectEqualSpaces()
		lacked := promised.Formation.BaseIndex - reports[2].Applied
		if got := testutil.ToFloat64(c.stores[3].journal.appliedEntries); got != float64(lacked) {
			t.Errorf("store 3 fetched %v entries, and lacked %d", got, lacked)
		}
	})
}

func TestMemberThatMissedWholeGenerationsNeedsNoSnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newJournalCluster(t)
		c.cutPower()
		c.beginOn(c.formation(2, 1, c.seal(1, 1, 1, 2, 3)), 1, 2)
		c.write(15)
		c.cutPower()
		c.beginOn(c.formation(3, 2, c.seal(2, 2, 1, 2, 3)), 1) // this one gets no entry
		c.cutPower()
		promised := c.formation(4, 3, c.seal(3, 3, 1, 2, 3))
		c.beginOn(promised, 1, 2)
		c.write(20)
		c.recoverShard(promised)
		c.expect(20)
		c.expectEqualSpaces()
	})
}

func TestFetchedEntriesMayChangeTheMembers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newJournalCluster(t)
		c.recoverShard(c.formation(2, 1, c.seal(1, 1, 1, 2, 3)))
		behind := c.leader()%3 + 1
		rejoining := behind%3 + 1
		c.cutCommits(behind)
		c.loseLog(rejoining)
		c.eventually("it has rejoined", func() bool { return len(c.report(rejoining).Departed) > 0 })
		reports := c.seal(2, 2, 1, 2, 3)
		c.mu.Lock()
		c.cut = nil
		c.mu.Unlock()
		c.recoverShard(c.formation(3, 2, reports))
		c.expectEqualSpaces()
	})
}

func TestRecoveryWithoutAJournalSendsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newJournalCluster(t)
		reports := c.seal(1, 1, 1, 2, 3)
		for _, p := range c.parts {
			p.engine.LoseJournal()
		}
		c.refuse.Store(0)
		c.recoverShard(c.formation(2, 1, reports))
		c.expect(10)
		c.expectEqualSpaces()
	})
}

func TestParentWithoutItsLogFetchesTheEndOfItsSplit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(c *Config) { c.CopyHold = time.Hour })
		x.refuse.Store(1 << 40)
		x.prepare()
		x.copy(1, 2, 3)
		x.isolate(3)
		x.write(10)
		children := x.end(1, 2)
		x.loseLog(3)
		x.isolate(0)
		for _, child := range children {
			runs := func(r *pdpb.ReplicaReport) bool { return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING }
			x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_Form{}}, runs, 1, 2, 3)
			x.eventually("the copy on store 3 has all records", func() bool { return x.replica(3, child.Id).Keys == x.replica(1, child.Id).Keys })
			x.check(child)
		}
	})
}
