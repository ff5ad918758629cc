package store

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// pauseRig is an applier whose shards 1 to 5 each have a list of about 100 nodes.
type pauseRig struct {
	*applier
	engine   *failingCommits
	replicas map[ident.ShardID]*replicaHandle
	indexes  map[ident.ShardID]uint64
	raft     *shard.Replica // words the errors of abandoned runs
	// done names the jobs in the order of their answers.
	done   []string
	faults []error
}

type failingCommits struct {
	engine.Engine
	err error
}

func (e *failingCommits) Commit(b engine.Batch, sync bool) error {
	if e.err != nil {
		return e.err
	}
	return e.Engine.Commit(b, sync)
}

func newPauseRig(t *testing.T) *pauseRig {
	e := mem.New(mem.Options{})
	x := &pauseRig{engine: &failingCommits{Engine: e}, replicas: map[ident.ShardID]*replicaHandle{}, indexes: map[ident.ShardID]uint64{}}
	x.raft = newSingleStore(t, 1, 32<<20, 0).workers[0].replicas[1].raft
	zero := func() float64 { return 0 }
	s := &Store{metrics: newMetrics(nil, zero, zero), joinSlot: make(chan struct{}, 1), config: Config{
		Engine: x.engine, TurnBytes: 4 << 10, Fault: func(err error) { x.faults = append(x.faults, err) },
	}}
	x.applier = newApplier(s, newWorker(s, 0))
	t.Cleanup(x.close)
	push := encodeOp(collection.RPush, slices.Repeat([]string{fmt.Sprintf("%100d", 0)}, 1000)...)
	for id := ident.ShardID(1); id <= 5; id++ {
		x.replicas[id] = newMachine(t, e, id)
		x.post(x.run(id, "raise", raiseCommand()), x.run(id, "push", &command.Command{Kind: command.Collection, Key: []byte("list"), Value: push}))
	}
	x.runOnce()
	x.done = nil
	return x
}

func (x *pauseRig) post(jobs ...job) { x.jobs.post(jobs...) }

func (x *pauseRig) run(id ident.ShardID, name string, c *command.Command) job {
	x.indexes[id]++
	data := c.AppendTo(command.AppendHeader(nil, command.Header{Count: 1, Level: level.Newest, Boundary: c.Boundary()}))
	p := &fsm.Proposal{Done: func(p *fsm.Proposal) {
		if !p.Outcome.Applied || p.Failure != nil {
			name += " failed"
		}
		x.done = append(x.done, name)
	}}
	return job{replica: x.replicas[id], run: shard.Apply{Replica: x.raft, Run: fsm.Run{
		Entries: raftmsg.Entries{{Index: x.indexes[id], Term: 1, Data: data}}.Raft(),
		Bound:   []fsm.Bound{{Index: x.indexes[id], Proposals: []*fsm.Proposal{p}}},
	}}}
}

func (x *pauseRig) short(id ident.ShardID) job {
	return x.run(id, fmt.Sprint("short ", id), &command.Command{Kind: command.Put, Key: []byte("k")})
}

func (x *pauseRig) long(id ident.ShardID) job {
	op := collection.AppendOp(nil, &collection.Op{Code: collection.LRem, Ints: []int64{0}, Args: [][]byte{[]byte("absent")}})
	return x.run(id, fmt.Sprint("long ", id), &command.Command{Kind: command.Collection, Key: []byte("list"), Value: op})
}

type taskFunc func()

func (f taskFunc) execute(*applier) bool {
	f()
	return true
}

func (x *pauseRig) want(t *testing.T, order ...string) {
	t.Helper()
	x.runOnce()
	if !slices.Equal(x.done, order) || len(x.faults) > 0 {
		t.Errorf("answered in the order %q, want %q; faults: %v", x.done, order, x.faults)
	}
}

func TestOtherShardsPassALongOpAndItsOwnShardWaits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.post(x.long(2), x.short(2), x.short(3), x.short(1))
		x.want(t, "short 1", "short 3", "long 2", "short 2")
	})
}

func TestARunThatArrivesDuringALongOpPassesIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.post(x.long(2), job{replica: x.replicas[1], task: taskFunc(func() { x.post(x.short(2), x.short(3)) })})
		x.want(t, "short 3", "long 2", "short 2")
	})
}

func TestALargeRunLeavesRoomInTheQueueWhileItPauses(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.queued.Store(0) // the rig's own runs were not counted
		deletion := command.Command{Kind: command.Delete, Key: []byte("a key that makes the entry large")}
		const parts = command.MaxBatch + 1
		x.enqueue(x.run(2, "wide 2", &command.Command{Kind: command.LargeTxn, Number: parts, Writes: slices.Repeat([]command.Command{deletion}, parts)}))
		short := x.short(3)
		if x.tryEnqueue(short) {
			t.Fatal("the queue has room beside the large run")
		}
		x.post(job{replica: x.replicas[1], task: taskFunc(func() { x.tryEnqueue(short) })})
		x.want(t, "short 3", "wide 2")
		if left := x.queued.Load(); left != 0 {
			t.Errorf("%d bytes still count", left)
		}
	})
}

func TestTheRunsBehindALongOpLeaveRoomInTheQueue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.queued.Store(0) // the rig's own runs were not counted
		other := x.short(3)
		x.enqueue(x.long(2))
		x.post(job{replica: x.replicas[1], task: taskFunc(func() { x.tryEnqueue(other) })})
		for x.queued.Load() < int64(2*maxQueuedBatches*x.batchBytes) {
			x.enqueue(x.short(2))
		}
		x.runOnce()
		if x.done[0] != "short 3" || x.queued.Load() != 0 {
			t.Errorf("%q was answered first, and %d bytes still count", x.done[0], x.queued.Load())
		}
	})
}

func TestOnOneCoreALongOpSleepsByItsTimeAndNotByItsPauses(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.pauses.inRealTime, x.pauses.sleptAt = true, time.Now().Add(-time.Hour)
		began := time.Now()
		x.post(x.long(2), x.short(3))
		x.want(t, "short 3", "long 2")
		if sleeps := time.Since(began) / time.Millisecond; sleeps != 1 {
			t.Errorf("an op that takes no time has slept %d times", sleeps)
		}
	})
}

func TestNothingPassesATaskThatMayConcernAnyShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.post(x.long(2), x.short(1), job{task: taskFunc(func() { x.done = append(x.done, "task") })}, x.short(3))
		x.want(t, "short 1", "long 2", "task", "short 3")
	})
}

func TestNeitherASplitNorTheEndOfAPinMakesOtherShardsWait(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		released := releaseFunc{f: func() { x.done = append(x.done, "released") }}
		x.post(x.long(2), job{task: reviewSplit{&split{}}}, job{task: dropPin{released}}, x.short(3))
		x.want(t, "released", "short 3", "long 2")
	})
}

type releaseFunc struct {
	engine.FixedView
	f func()
}

func (r releaseFunc) Release() { r.f() }

func TestShortRunsPassTwoLongOps(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.post(x.long(1), x.long(2), x.short(3))
		x.want(t, "short 3", "long 2", "long 1")
	})
}

func TestALongOpEndsAlthoughAnotherShardKeepsGettingLongOnes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		var more taskFunc
		more = func() {
			if len(x.done) < 10 {
				x.post(x.long(2), job{replica: x.replicas[2], task: more})
			}
		}
		x.post(x.long(1), job{replica: x.replicas[2], task: more})
		x.runOnce()
		if at := slices.Index(x.done, "long 1"); at < 0 || at > 1 {
			t.Errorf("answered in the order %q", x.done)
		}
	})
}

func TestAFaultDuringAPauseAnswersEveryRunOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		fail := job{replica: x.replicas[1], task: taskFunc(func() { x.engine.err = errors.New("broken") })}
		x.post(x.long(2), fail, x.short(3), x.short(2))
		x.runOnce()
		slices.Sort(x.done)
		if !slices.Equal(x.done, []string{"long 2 failed", "short 2 failed", "short 3 failed"}) || len(x.faults) != 1 {
			t.Errorf("answered %q; faults: %v", x.done, x.faults)
		}
	})
}

func TestOtherShardsPassEveryLongReadOfTheApplier(t *testing.T) {
	const count = 2 * engine.MovesPerReport
	batchOf := func(c command.Command) *command.Command {
		batch := &command.Command{Kind: command.Batch}
		for i := range count {
			c.Key = fmt.Append(nil, "key", i)
			batch.Writes = append(batch.Writes, c)
		}
		return batch
	}
	for name, c := range map[string]struct {
		command *command.Command
		search  func(*fsm.Machine) error
	}{
		"a range deletion":          {command: &command.Command{Kind: command.DeleteRange, Key: []byte("key"), Number: count}},
		"deletions of large values": {command: batchOf(command.Command{Kind: command.Delete})},
		"the search for expired keys": {search: func(m *fsm.Machine) error {
			_, err := m.Due(2000, 1)
			return err
		}},
		"the search for keys to evict": {search: func(m *fsm.Machine) error {
			return m.VisitCache([]byte("key"), nil, nil, func(*fsm.CachedKey) bool { return true })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				x := newPauseRig(t)
				expiry := command.Expiry{Lifetime: command.Until, Ms: 1000}
				x.post(x.run(2, "fill", batchOf(command.Command{Kind: command.Put, Value: make([]byte, 64<<10), Expiry: expiry})))
				x.want(t, "fill")
				if h := x.replicas[2]; c.search != nil {
					x.post(job{replica: h, task: upkeepSearch{replica: h, search: func(m *fsm.Machine) error {
						defer func() { x.done = append(x.done, "read") }()
						return c.search(m)
					}}})
				} else {
					x.post(x.run(2, "read", c.command))
				}
				x.post(x.short(2), x.short(3))
				x.want(t, "fill", "short 3", "read", "short 2")
			})
		})
	}
}

func TestOtherShardsPassTheReclaimingOfNodes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPauseRig(t)
		x.post(x.run(2, "delete", &command.Command{Kind: command.Delete, Key: []byte("list")}))
		x.runOnce()
		garbage, err := x.replicas[2].view.Iterate(keys.Garbage.Bounds())
		if err != nil || !garbage.First() {
			t.Fatalf("no garbage: %v", err)
		}
		defer garbage.Close()
		x.post(x.run(2, "reclaim", new(fsm.Reclaim([]keys.TreeKey{keys.TreeKey(garbage.Key())}))), x.short(3))
		x.want(t, "delete", "short 3", "reclaim")
	})
}
