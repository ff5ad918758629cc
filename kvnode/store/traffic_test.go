package store

import (
	"os"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
)

// blockingEngine blocks commits until it is released.
type blockingEngine struct {
	engine.Engine
	committing, letGo chan struct{}
}

func (e *blockingEngine) Commit(b engine.Batch, sync bool) error {
	e.committing <- struct{}{}
	<-e.letGo
	return e.Engine.Commit(b, sync)
}

// A store with a hanging disk must look slow, not idle, or it would keep its leaderships.
func TestHangingCommitCountsAsSlow(t *testing.T) {
	e := mem.New(mem.Options{})
	disk := &blockingEngine{e, make(chan struct{}), make(chan struct{})}
	s := &Store{config: Config{Engine: disk}, metrics: newMetrics(nil, func() float64 { return 0 }, func() float64 { return 0 })}
	s.Durability = &Durability{}
	s.Durability.rules.Store(&syncRules{})
	w := newWorker(s, 0)
	a := newApplier(s, w)
	defer a.close()
	w.applier, w.logSyncer, s.workers = a, &logSyncer{}, []*worker{w}
	a.jobs.post(job{replica: newMachine(t, e, 1), run: shard.Apply{Run: fsm.Run{Entries: []*raftpb.Entry{putting(1, 1)}}}})
	applied := make(chan struct{})
	go func() {
		defer close(applied)
		a.runOnce()
	}()
	<-disk.committing
	const long = 50 * time.Millisecond
	d := watchdog.New(watchdog.Config{})
	d.Watch(&a.committing, watchdog.ForegroundWrite, "a write")
	d.Check()
	d.Check()
	for range 3 {
		if took := time.Duration(s.WriteMicros()) * time.Microsecond; took < long {
			t.Errorf("a batch of writes takes %v, and has taken more than %v", took, long)
		}
	}
	close(disk.letGo)
	<-applied
	d.Check()
	for range 20 {
		s.WriteMicros()
	}
	if took := s.WriteMicros(); took != 0 {
		t.Errorf("nothing is written, and that takes %d us", took)
	}
}

func TestOnlyTheWaitsOfCommitsMakeAStoreSlow(t *testing.T) {
	if _, err := os.ReadFile("/proc/thread-self/schedstat"); err != nil {
		t.Skip("needs a kernel that provides /proc/thread-self/schedstat")
	}
	const took = 20 * time.Millisecond
	average := func(write func()) time.Duration {
		var p latencyAverage
		for range 12 {
			p.observeWait(write)
		}
		return time.Duration(p.recent()) * time.Microsecond
	}
	spins := 0
	computing := average(func() {
		for began := time.Now(); time.Since(began) < took; {
			spins++
		}
	})
	waiting := average(func() { time.Sleep(took) }) // the wait is what is measured
	if computing > took/2 || waiting < took/2 {
		t.Errorf("writes of %v count for %v if they compute, and for %v if they wait", took, computing, waiting)
	}
}

func TestAStoreHasClientsOnlyWhileRequestsArrive(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.eventually("store 1 to have clients", func() bool {
			c.call(1, 1, getCall("key"))
			return c.stores[1].HasClients()
		})
		c.eventually("store 1 to have none", func() bool { return !c.stores[1].HasClients() })
	})
}
