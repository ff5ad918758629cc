package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// replicaIDs lists the IDs of all replicas of a store.
func (c *cluster) replicaIDs(id ident.StoreID) string {
	var names []uint64
	for _, r := range c.stores[id].Report() {
		names = append(names, r.Peer)
	}
	return fmt.Sprint(names)
}

// reboot stops a store cleanly, takes the machine's memory away, and starts it.
func (c *cluster) reboot(id ident.StoreID) {
	c.t.Helper()
	e := c.end(id, (*Store).Close)
	c.must(os.RemoveAll(filepath.Join(c.dir, fmt.Sprint(id))))
	c.osBoot += "+"
	c.start(id, e.ProcessCrash())
}

func (c *cluster) write(n int) {
	c.t.Helper()
	for i := range n {
		c.ask(uint64(i%c.shards+1), putCall(fmt.Sprint("key", i), "v"))
	}
}

func (c *cluster) expect(n int) {
	c.t.Helper()
	for i := range n {
		if a := c.ask(uint64(i%c.shards+1), getCall(fmt.Sprint("key", i))); string(a.GetGet().GetValue()) != "v" {
			c.t.Fatalf("key%d: %v", i, a)
		}
	}
}

func TestPlannedRebootKeepsReplicaIDs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 4)
		c.write(40)
		for id := ident.StoreID(1); id <= 3; id++ {
			before := c.replicaIDs(id)
			c.reboot(id)
			if after := c.replicaIDs(id); after != before || len(c.stores[id].Rejoining()) > 0 {
				t.Fatalf("store %v: names %v became %v: %v", id, before, after, c.stores[id].Rejoining())
			}
			c.expect(40)
		}
	})
}

// A replica with a new ID acknowledges writes before it has applied the change that made it a voter.
func TestPlannedRebootKeepsTheLogOfARejoiningReplica(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) { s.Raft.ElectionTicks = 200 } // the leader must stay
		})
		c.write(5)
		leader := c.leader()
		victim, other := leader%3+1, (leader+1)%3+1
		c.mu.Lock()
		c.cut = map[ident.StoreID]uint64{victim: 0} // it must not apply its admission
		c.mu.Unlock()
		c.loseLog(victim)
		renamed := c.stores[victim].Report()[0].Peer
		c.eventually("the leader to admit the new ID", func() bool {
			peers := c.stores[leader].Report()[0].Peers
			return len(peers) == 3 && slices.ContainsFunc(peers, func(p *metapb.Peer) bool { return p.Id == renamed })
		})
		c.isolate(other) // so that the next write needs the victim
		c.ask(1, putCall("later", "v"))
		committed := c.stores[leader].Report()[0].Commit
		if len(c.stores[victim].Rejoining()) == 0 {
			t.Fatal("the replica has rejoined too early for the test")
		}

		c.isolate(victim)
		c.reboot(victim)
		if r := c.stores[victim].Report()[0]; r.Peer != renamed || r.LastIndex < committed {
			t.Fatalf("%v had the entries up to %d, and starts as %v with those up to %d", ident.PeerID(renamed), committed, ident.PeerID(r.Peer), r.LastIndex)
		}
		c.mu.Lock()
		c.cut = nil
		c.mu.Unlock()
		c.isolate(0)
		c.awaitVoters()
		c.expect(5)
	})
}

// A stop at any stage of a creation keeps all replica IDs that are in the catalogue.
func TestStopDuringCreationKeepsReplicaIDs(t *testing.T) {
	for _, stage := range []struct {
		name    string
		proceed func(*Store)
		named   bool
	}{
		{"asked", func(*Store) {}, false},
		{"in the log", func(s *Store) { s.workerOf(5).runOnce() }, false},
		{"in the catalogue", func(s *Store) { s.workerOf(5).runOnce(); s.workerOf(5).applier.runOnce() }, true},
	} {
		t.Run(stage.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newCluster(t, 4)
				c.write(40)
				before := c.replicaIDs(1)
				e := c.end(1, func(s *Store) error {
					s.stop()
					s.loops.Wait()
					s.create(s.lifecycleOf(5), &metapb.Shard{Id: 5, Version: 1, Generation: 1})
					stage.proceed(s)
					return s.Close()
				})
				c.must(os.RemoveAll(filepath.Join(c.dir, "1")))
				c.osBoot += "+"
				c.start(1, e.ProcessCrash())
				after, renamed := c.replicaIDs(1), c.stores[1].Rejoining()
				if !strings.HasPrefix(after, strings.TrimSuffix(before, "]")) || (after != before) != stage.named || len(renamed) > 0 {
					t.Fatalf("names %v became %v: %v", before, after, renamed)
				}
				c.expect(40)
			})
		})
	}
}

// A stop during a snapshot install saves a tail that fits the new state.
func TestStopDuringSnapshotInstallKeepsReplicaIDs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterThatKeeps(t, 1, keepLittle)
		away, e := c.leaveBehind()
		c.refuse.Store(math.MaxInt32)
		c.start(away, e)
		before, s := c.replicaIDs(away), c.stores[away]
		s.stop()
		s.loops.Wait()
		c.refuse.Store(0)
		c.eventually("it switches", func() bool {
			s.tick() // or its leader would take it for dead
			for _, w := range s.workers {
				w.runOnce()
			}
			return s.workerOf(1).replicas[1].raft.Switching()
		})
		e = c.end(away, (*Store).Close)
		c.must(os.RemoveAll(filepath.Join(c.dir, fmt.Sprint(away))))
		c.osBoot += "+"
		c.start(away, e.ProcessCrash())
		if after, renamed := c.replicaIDs(away), c.stores[away].Rejoining(); after != before || len(renamed) > 0 {
			t.Fatalf("names %v became %v: %v", before, after, renamed)
		}
		c.caughtUp(away)
	})
}

// All machines reboot at once. The saved tails hold every acknowledged entry.
func TestAPlannedRebootOfAllMachinesLosesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 4)
		c.write(40)
		before := c.replicaIDs(1) + c.replicaIDs(2) + c.replicaIDs(3)
		engines := map[ident.StoreID]*mem.Engine{}
		for id := ident.StoreID(1); id <= 3; id++ {
			engines[id] = c.end(id, (*Store).Close)
		}
		c.must(os.RemoveAll(c.dir))
		c.osBoot = "another"
		for id, e := range engines {
			c.start(id, e.ProcessCrash())
		}
		if after := c.replicaIDs(1) + c.replicaIDs(2) + c.replicaIDs(3); after != before {
			t.Fatalf("names %v became %v", before, after)
		}
		c.expect(40)
	})
}

// A later boot has acknowledged more, so after a log loss it must not use the old tail.
func TestSavedTailIsUsedOnlyOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		c.reboot(1)
		before := c.replicaIDs(1)
		c.loseLog(1)
		if c.replicaIDs(1) == before {
			t.Fatalf("store 1 acts under the name %s, whose log is lost", before)
		}
	})
}

// A start that fails before its first message leaves the saved tails in place.
func TestFailedStartAfterCleanStopKeepsReplicaIDs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		before := c.replicaIDs(1)
		e := c.end(1, (*Store).Close).ProcessCrash()
		local, err := localspace.Open(e, localspace.Start{OSBoot: "boot", Random: func() uint64 { return 1 }}) // and then the process dies
		c.must(err)
		local.Close()
		c.start(1, e.ProcessCrash())
		if after := c.replicaIDs(1); after != before {
			t.Fatalf("names %v became %v", before, after)
		}
	})
}

func TestDiskLogSurvivesAPowerCutOfAllMachines(t *testing.T) {
	for _, sync := range []SyncPolicy{SyncInterval, SyncAlways, SyncNever} {
		t.Run(fmt.Sprint(sync), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterWith(t, 2, func(c *cluster) {
					c.disk = true
					c.config = func(s *Config) { s.Sync = sync }
				})
				c.write(40)
				before := c.replicaIDs(1) + c.replicaIDs(2) + c.replicaIDs(3)
				engines := map[ident.StoreID]*mem.Engine{}
				for id := ident.StoreID(1); id <= 3; id++ {
					engines[id] = c.stop(id).MachineCrash(0)
					c.must(segment.CutPower(filepath.Join(c.dir, fmt.Sprint(id)), func(n int) int { return n / 2 }))
				}
				c.osBoot = "another"
				for id, e := range engines {
					c.start(id, e)
				}
				if after := c.replicaIDs(1) + c.replicaIDs(2) + c.replicaIDs(3); after != before {
					t.Fatalf("names %v became %v", before, after)
				}
				c.expect(40)
			})
		})
	}
}

// steadyTick keeps a leader stable: the election timeout is at least half a second.
const steadyTick = 50 * time.Millisecond

// With wal.sync=always an acknowledged write is on the responding store's disk, even if all
// machines fail.
func TestSyncAlwaysKeepsAcknowledgedWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) { s.Sync, s.TickEvery = SyncAlways, steadyTick }
		})
		for i := range 20 {
			a := c.ask(1, putCall(fmt.Sprint("key", i), "v"))
			leader := c.leader()
			if n := c.parts[leader].engine.Unsynced(); n > 0 && a.GetPut().GetApplied() {
				c.eventually("only local records wait for a sync", func() bool { return c.parts[leader].engine.Unsynced() <= 1 })
			}
		}
		leader := c.leader()
		e := c.stop(leader).MachineCrash(0)
		c.start(leader, e)
		if at := c.stores[leader].replicas[1].running.machine.State().Sequence; at < 20 {
			t.Fatalf("safety violation: the store that answered 20 writes has %d of them after it lost its power", at)
		}
	})
}

func (c *cluster) leader() ident.StoreID {
	leader := ident.StoreID(0)
	c.eventually("a leader of shard 1", func() bool {
		for id, s := range c.stores {
			for _, r := range s.Report() {
				if r.Shard == 1 && r.Leader == r.Peer {
					leader = id
				}
			}
		}
		return leader != 0
	})
	return leader
}

// A replica reports its initial state as durable even without a later sync, because a move may
// wait for that (R23).
func TestInitialStateIsReportedDurable(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) { s.Sync = SyncNever }
		})
		for id := range c.stores {
			if r := c.report(id); r.Durable < r.ConfIndex {
				t.Errorf("store %v has synced index %d, and its members stand at %d", id, r.Durable, r.ConfIndex)
			}
		}
	})
}

func TestDepartTransfersLeadershipsAndFailsNoWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 4, func(c *cluster) { c.config = func(s *Config) { s.TickEvery = steadyTick } })
		c.write(8)
		leader := c.leader()
		var under sync.WaitGroup
		stop := make(chan struct{})
		unknown := make(chan *kvpb.Response, 100000)
		s := c.stores[leader]
		underWay := make(chan struct{})
		under.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				r := putCall(fmt.Sprint("busy", i), "v")
				r.Target = &kvpb.Target{Shard: 1, Epoch: s.replicas[1].running.epoch()}
				responses := make(chan *kvpb.Response, 1)
				s.Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
				a := <-responses
				switch {
				case i == 20:
					close(underWay)
				case i%100 == 99:
					time.Sleep(steadyTick) // Virtual time passes only between the bursts of writes.
				}
				if a.GetError() != nil && a.GetError().Kind != kvpb.Kind_KIND_REFUSED {
					unknown <- a
				}
			}
		})
		<-underWay
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		s.Depart(ctx)
		if ctx.Err() != nil {
			t.Error("leaderships are left after 10 s")
		}
		close(stop)
		under.Wait()
		if len(unknown) > 0 {
			t.Errorf("%d writes failed, the first: %v", len(unknown), <-unknown)
		}
		c.eventually("no shard is led by the store that departed", func() bool {
			for _, r := range s.Report() {
				if r.Leader == r.Peer {
					return false
				}
			}
			return true
		})
	})
}

func TestReplicaOnSuspectDiskGetsANewID(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		before := c.replicaIDs(1)
		e := c.stop(1)
		c.config = func(s *Config) { s.Suspect = errors.New("sequence 5 after 9") }
		c.start(1, e.ProcessCrash())
		if c.replicaIDs(1) == before || !strings.Contains(fmt.Sprint(c.stores[1].Rejoining()), "sequence 5 after 9") {
			t.Fatalf("names %v, renamed %v", c.replicaIDs(1), c.stores[1].Rejoining())
		}
		c.awaitVoters()
		c.expect(5)
	})
}

func TestAStalledEngineRefusesWritesBeforeTheyEnterALog(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.config = func(s *Config) { s.Stalled = func() bool { return true } } })
		c.eventually("BUSY", func() bool {
			a := c.call(c.leader(), 1, putCall("k", "v"))
			return a.GetError().GetReason() == kvpb.Reason_REASON_BUSY && a.GetError().RetryAfterMs > 0
		})
		if c.stores[c.leader()].OverloadRefusals() == 0 {
			t.Error("the refusal was not counted")
		}
	})
}

func TestRequestsPerShardAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.config = func(s *Config) { s.MaxShardBytes = 8 << 10 } })
		leader := c.leader()
		s := c.stores[leader]
		responses := make(chan *kvpb.Response, 64)
		for i := range 64 {
			r := putCall(fmt.Sprint("key", i), strings.Repeat("v", 1024))
			r.Target = &kvpb.Target{Shard: 1, Epoch: s.replicas[1].running.epoch()}
			s.Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
		}
		busy := 0
		for range 64 {
			if a := <-responses; a.GetError().GetReason() == kvpb.Reason_REASON_BUSY {
				busy++
			}
		}
		if busy == 0 || s.inFlight.Load() != 0 || s.replicas[1].running.inFlight.Load() != 0 {
			t.Errorf("%d of 64 requests were told to wait; %d bytes of the shard are accounted for", busy, s.replicas[1].running.inFlight.Load())
		}
	})
}

// With wal.sync=never the store syncs only when the logs reach their bound, so that they can
// be compacted (R28).
func TestWithoutSyncsLogsStayWithinTheirBound(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const bound = 1 << 20
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) { s.Sync, s.RetainBytes = SyncNever, bound }
		})
		value := strings.Repeat("v", 64<<10)
		for i := range 48 {
			c.ask(1, putCall(fmt.Sprint("large", i), value))
		}
		c.eventually("every log within its bound", func() bool {
			for _, s := range c.stores {
				if s.LogBytes() > bound {
					return false
				}
			}
			return true
		})
		if a := c.ask(1, getCall("large0")); string(a.GetGet().GetValue()) != value {
			t.Fatal("a write is gone")
		}
	})
}
