package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// loseLog stops a store, removes the files of its log and starts it again.
func (c *cluster) loseLog(id ident.StoreID) {
	c.t.Helper()
	e := c.stop(id)
	files, err := filepath.Glob(filepath.Join(c.dir, fmt.Sprint(id), "*.segment"))
	c.must(err)
	if len(files) == 0 {
		c.t.Fatal("the store had no log to lose")
	}
	for _, f := range files {
		c.must(os.Remove(f))
	}
	c.start(id, e.ProcessCrash())
}

func TestReplicaRejoinsWithANewIDAfterLogLoss(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 2)
		for i := range 10 {
			c.ask(uint64(i%2+1), putCall(fmt.Sprint("key", i), "v"))
		}
		former := c.stores[1].Report()
		c.loseLog(1)
		for i, r := range c.stores[1].Report() {
			if r.Peer == former[i].Peer {
				t.Errorf("shard %d acts under the name %v, whose log is lost", r.Shard, ident.PeerID(r.Peer))
			}
		}
		c.awaitVoters()
		// The other two may now fail in turn: the new ID counts.
		c.stop(2)
		for i := range 10 {
			if a := c.ask(uint64(i%2+1), getCall(fmt.Sprint("key", i))); string(a.GetGet().GetValue()) != "v" {
				t.Errorf("key%d: %v", i, a)
			}
		}
		c.ask(1, putCall("later", "v"))
	})
}

// A disk that loses synced writes leaves intact files, so the store starts with its old replica IDs.
func TestAStoreRejoinsAfterItsLogHasLostAcknowledgedEntries(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		faults := make(chan error, 3)
		c := newClusterWith(t, 1, func(c *cluster) {
			c.disk = true
			c.fault = func(_ ident.StoreID, err error) { faults <- err }
			// The leader must stay: a new one does not know what its followers have acknowledged.
			c.config = func(s *Config) { s.Raft.ElectionTicks = 200 }
		})
		c.ask(1, putCall("first", "v"))
		leader := c.leader()
		victim, other := leader%3+1, (leader+1)%3+1
		former := c.stores[victim].Report()[0].Peer

		oldLog := c.readLogFiles(victim)
		c.isolate(other) // so that the next write needs the victim
		c.mu.Lock()
		c.cut = map[ident.StoreID]uint64{victim: 0} // it must not apply the write
		c.mu.Unlock()
		c.ask(1, putCall("second", "v"))
		c.isolate(0)
		e := c.stop(victim).ProcessCrash()
		for path, content := range oldLog {
			c.must(os.WriteFile(path, content, 0o600))
		}
		c.mu.Lock()
		c.cut = nil
		c.mu.Unlock()
		c.start(victim, e)

		c.eventually("the store to stop", func() bool { return len(faults) > 0 })
		if err := <-faults; !strings.Contains(err.Error(), "but this store has acknowledged") {
			t.Fatal(err)
		}
		c.restart(victim)
		renamed := c.stores[victim].Report()[0].Peer
		if renamed == former {
			t.Fatalf("the replica has kept the ID %v", ident.PeerID(former))
		}
		c.awaitVoters()
		c.restart(victim)
		if now := c.stores[victim].Report()[0].Peer; now != renamed {
			t.Errorf("a later start has changed the ID %v to %v", ident.PeerID(renamed), ident.PeerID(now))
		}
		c.stop(leader)
		if a := c.ask(1, getCall("second")); string(a.GetGet().GetValue()) != "v" || len(faults) > 0 {
			t.Errorf("got %v, with %d further faults", a, len(faults))
		}
	})
}

// readLogFiles returns the content of a store's log files by path.
func (c *cluster) readLogFiles(id ident.StoreID) map[string][]byte {
	c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(c.dir, fmt.Sprint(id), "*.segment"))
	c.must(err)
	files := map[string][]byte{}
	for _, path := range paths {
		files[path], err = os.ReadFile(path)
		c.must(err)
	}
	return files
}

// awaitVoters waits until every replica runs as a voter of a configuration of
// three that names no dead one.
func (c *cluster) awaitVoters() {
	c.t.Helper()
	c.eventually("three live names in every configuration", func() bool {
		live := map[uint64]bool{}
		for _, s := range c.stores {
			for _, r := range s.Report() {
				live[r.Peer] = r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING
			}
		}
		for _, s := range c.stores {
			for _, r := range s.Report() {
				for _, p := range r.Peers {
					if len(r.Peers) != 3 || !live[p.Id] {
						return false
					}
				}
			}
		}
		return true
	})
}

// The stores lose their logs in turn, many times. Only replica IDs change.
func TestRepeatedLogLossLosesNoData(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 2)
		for round := range 6 {
			c.ask(uint64(round%2+1), putCall(fmt.Sprint("key", round), "v"))
			c.loseLog(ident.StoreID(round%3 + 1))
			c.awaitVoters()
		}
		for round := range 6 {
			if a := c.ask(uint64(round%2+1), getCall(fmt.Sprint("key", round))); string(a.GetGet().GetValue()) != "v" {
				t.Errorf("key%d: %v", round, a)
			}
		}
	})
}

func TestOrphanedSpaceIsDropped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		e := c.stop(1).ProcessCrash()
		orphan, err := e.CreateSpace()
		c.must(err)
		c.start(1, e)
		for _, s := range e.Spaces() {
			if s == orphan {
				t.Fatalf("space %d is not in the catalogue and still exists", orphan)
			}
		}
	})
}

func TestGoroutinesDoNotGrowWithShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		few := newCluster(t, 2)
		before := stableGoroutines()
		for id := range few.stores {
			few.stop(id)
		}
		newCluster(t, 64)
		if after := stableGoroutines(); after != before || before == 0 {
			t.Errorf("3 stores run %d goroutines with 2 shards, and %d with 64", before, after)
		}
	})
}

// stableGoroutines counts the goroutines of the test in virtual time, once all of them wait.
func stableGoroutines() int {
	synctest.Wait()
	stacks := make([]byte, 4<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("synctest bubble"))
}

func TestEveryRequestIsAnsweredWhenTheStoreStops(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.ask(1, putCall("k", "v"))
		const n = 2000
		responses := make(chan *kvpb.Response, n)
		s := c.stores[1]
		for i := range n {
			r := putCall(fmt.Sprint("key", i), "v")
			r.Target = &kvpb.Target{Shard: uint64(i%2 + 1), Epoch: s.replicas[1].running.epoch()}
			s.Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
		}
		c.restart(1)
		if len(responses) != n {
			t.Fatalf("%d requests, %d responses", n, len(responses))
		}
		if left := s.inFlight.Load(); left != 0 {
			t.Errorf("%d bytes of requests are still accounted for", left)
		}
	})
}

// A store that always crashes before it writes the manifest leaves only the files of its last
// start. Otherwise it would exhaust the machine's memory.
func TestCrashLoopDoesNotFillTheFileSystem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 2)
		for i := range 10 {
			c.ask(uint64(i%2+1), putCall(fmt.Sprint("key", i), "v"))
		}
		former := c.stores[1].Report()
		e := c.stop(1)
		dir := filepath.Join(c.dir, "1")
		for range 4 {
			e = e.ProcessCrash()
			c.dieStarting(1, e, dir)
			files, err := filepath.Glob(filepath.Join(dir, "*.segment"))
			c.must(err)
			lives := map[string]bool{}
			for _, f := range files {
				boot, _, _ := strings.Cut(filepath.Base(f), "-")
				lives[boot] = true
			}
			if len(lives) != 2 {
				t.Fatalf("files of %d lives lie there, not of the one that counts and the last: %v", len(lives), files)
			}
		}
		c.start(1, e.ProcessCrash())
		for i, r := range c.stores[1].Report() {
			if r.Peer != former[i].Peer {
				t.Errorf("shard %d has lost the log that counted", r.Shard)
			}
		}
	})
}

// The first start after a power loss fails before it records the damage. The next start must
// still detect the power loss.
func TestPowerLossIsReportedAfterAFailedStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		c.stop(2) // so that store 1 cannot rejoin and clear its damage record
		e := c.stop(1).MachineCrash(0)
		c.osBoot = "another"
		c.dieStarting(1, e, filepath.Join(c.dir, "1"))
		c.start(1, e.ProcessCrash())
		if report := c.seal(1, 1, 1)[0]; !report.Sealed.PowerLost || !report.Sealed.SomeVotesLost {
			t.Errorf("it tells %v", report)
		}
	})
}

// dieStarting runs a start that writes its files and fails to write the manifest.
func (c *cluster) dieStarting(id ident.StoreID, e *mem.Engine, dir string) {
	c.t.Helper()
	local, err := localspace.Open(e, localspace.Start{OSBoot: c.osBoot, Random: func() uint64 { return 1 }})
	c.must(err)
	segments, err := segment.Open(segment.Options{
		Path: dir, Boot: ident.Boot(local.Boot.Boot), Workers: 2, BudgetBytes: 32 << 20, FileBytes: c.fileBytes,
		Owner: segment.Owner{Cluster: 7, Store: id, OSBoot: c.osBoot}, Disk: c.disk,
	})
	c.must(err)
	e.Inject(func(o mem.Operation) mem.Fault {
		if o == mem.Commit {
			return mem.Fault{Err: errors.New("as the test says")}
		}
		return mem.Fault{}
	})
	_, err = Open(Config{
		Cluster: 7, Store: id, Boot: ident.Boot(local.Boot.Boot), Local: local, Engine: e, Network: c,
		Segments: segments, LogDir: dir, Workers: 2, Readers: 2, RetainBytes: c.retain,
		Permit: func([]ident.StoreID) bool { return true }, Fault: func(error) {},
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
	})
	if err == nil {
		c.t.Fatal("the store starts though it cannot record its files")
	}
	e.Inject(nil)
	local.Close()
	c.must(segments.Close())
}
