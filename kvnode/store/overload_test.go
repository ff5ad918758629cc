package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store/waits"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// nullNetwork is a network for a store that is alone.
type nullNetwork struct{}

func (nullNetwork) Send(ident.StoreID, []transport.Envelope) int { return 0 }

func (nullNetwork) AwaitSenders() {}

// singleStore leads all its shards and is run by a StepDriver.
type singleStore struct {
	closed bool // by the test
	*Store
	t        *testing.T
	driver   StepDriver
	answered map[string]*kvpb.Response
}

func newSingleStore(t *testing.T, shards int, budget, retain int64, changes ...func(*Config)) *singleStore {
	return newSingleStoreAt(t, level.Oldest, shards, budget, retain, changes...)
}

func newSingleStoreAt(t *testing.T, at level.Level, shards int, budget, retain int64, changes ...func(*Config)) *singleStore {
	e := mem.New(mem.Options{})
	local, err := localspace.Open(e, localspace.Start{OSBoot: "boot", Random: rand.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	if err := local.Admit(7, 1); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files, err := segment.Open(segment.Options{
		Path: dir, Boot: 1, Workers: 1, BudgetBytes: budget,
		Owner: segment.Owner{Cluster: 7, Store: 1, OSBoot: "boot"},
	})
	if err != nil {
		t.Fatal(err)
	}
	config := Config{
		Cluster: 7, Store: 1, Boot: 1, Local: local, Engine: e, Network: nullNetwork{}, Segments: files, LogDir: dir,
		Workers: 1, Readers: 1, RetainBytes: retain,
		Permit:       func([]ident.StoreID) bool { return true },
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
		Fault:        func(err error) { t.Errorf("fault: %v", err) },
	}
	for _, change := range changes {
		change(&config)
	}
	s, err := Open(config)
	if err != nil {
		t.Fatal(err)
	}
	a := &singleStore{Store: s, t: t, driver: s.StepDriver(), answered: map[string]*kvpb.Response{}}
	t.Cleanup(func() {
		if !a.closed {
			_ = s.Close()
		}
	})
	for i := 1; i <= shards; i++ {
		s.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: uint64(i), Version: 1}, Step: &pdpb.Order_Reserve{}})
	}
	a.runUntilIdle()
	for _, r := range s.Report() {
		s.Execute(&pdpb.Order{Step: &pdpb.Order_Form{}, Shard: &metapb.Shard{
			Id: r.Shard, Version: 1, Generation: 1,
			Formation: &metapb.Formation{Generation: 1, Level: uint32(at), Members: []*metapb.Peer{{Id: r.Peer, Store: 1}}},
		}})
	}
	a.runUntilIdle()
	return a
}

// runUntilIdle steps the loops until none has work.
func (a *singleStore) runUntilIdle() {
	for range 5000 {
		worked := a.driver.Work(0)
		worked = a.driver.Record() || worked
		worked = a.driver.Apply(0) || worked
		if worked = a.driver.Read() || worked; !worked {
			return
		}
	}
	a.t.Fatal("the loops find no end")
}

// put asks for a value of so many bytes to be written.
func (a *singleStore) put(shard int, key string, bytes int) {
	r := putCall(key, strings.Repeat("v", bytes))
	r.Target = &kvpb.Target{Shard: uint64(shard), Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	a.Submit(&Request{Call: r, Respond: func(_ *Request, resp *kvpb.Response) { a.answered[key] = resp }})
}

func (a *singleStore) wantResponses(keys ...string) {
	a.t.Helper()
	for _, key := range keys {
		if a.answered[key] == nil {
			a.t.Errorf("%s was never answered", key)
		}
	}
}

// Reads past their deadline must not delay newer ones.
func TestReadsPastTheirDeadlineAreNotServed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 512<<20, 200<<20)
		for _, call := range []*kvpb.Request{getCall("k"), {Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{}}}} {
			call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			call.TimeoutMs = 100
			var resp *kvpb.Response
			a.Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { resp = r }})
			for a.driver.Work(0) || a.driver.Apply(0) { // it is confirmed, and waits for a reader
			}
			time.Sleep(150 * time.Millisecond) // the deadline passes while no reader runs
			a.runUntilIdle()
			if resp.GetError().GetReason() != kvpb.Reason_REASON_DEADLINE {
				t.Errorf("%v", resp)
			}
		}
	})
}

// A request stays reachable as long as its batch does, so it must not hold its response.
func TestRequestDoesNotRetainItsResponse(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 512<<20, 200<<20)
		call := getCall("k")
		call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
		answered := false
		r := &Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { answered = r.GetGet() != nil }}
		a.Submit(r)
		if a.runUntilIdle(); !answered || r.found != nil {
			t.Errorf("answered: %v, and kept: %v", answered, r.found)
		}
	})
}

// A caller without room for a large value gets its length.
func TestOversizedValueIsOmitted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 512<<20, 200<<20)
		a.put(1, "k", 1000)
		a.runUntilIdle()
		for longest, bytes := range map[uint32]int{0: 1000, 999: 0, 1000: 1000} {
			call := getCall("k")
			call.LongestValue = longest
			call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			var got *kvpb.GetResponse
			a.Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { got = r.GetGet() }})
			a.runUntilIdle()
			if !got.GetFound() || len(got.Value) != bytes || got.Length != 1000 {
				t.Errorf("at most %d: %d bytes of %d", longest, len(got.GetValue()), got.GetLength())
			}
		}
	})
}

// A page takes as long as thousands of gets, so these do not wait for all pages
// that were asked for before.
func TestAGetWaitsForOnePageAtMost(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 512<<20, 200<<20)
		pages, gets := 0, 0
		for i := range 11 {
			call := &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{FirstOfAll: i < 3}}}
			if i == 10 {
				call = getCall("k")
			}
			call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			a.Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) {
				if r.GetGet() != nil {
					gets++
				} else {
					pages++
				}
			}})
		}
		for a.driver.Work(0) || a.driver.Apply(0) { // all are confirmed
		}
		if a.driver.Read(); gets != 1 || pages != 1 {
			t.Errorf("the first turn of a reader served %d gets and %d pages", gets, pages)
		}
		if a.runUntilIdle(); pages != 10 {
			t.Errorf("%d pages of 10 were served", pages)
		}
		if n := a.FirstScanPages(); n != 3 {
			t.Errorf("%d pages were counted as first ones, want 3", n)
		}
	})
}

// A shard whose only run found the queue full gets no further event to trigger a retry.
func TestEveryShardIsAppliedAfterTheApplyQueueWasFull(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const shards = 12
		a := newSingleStore(t, shards, 512<<20, 200<<20)
		var keys []string
		for i := 1; i <= shards; i++ {
			keys = append(keys, fmt.Sprint("large", i))
			a.put(i, keys[len(keys)-1], command.MaxValue)
		}
		a.runUntilIdle()
		a.wantResponses(keys...)
	})
}

// The requests of one turn are larger than the whole log.
func TestTurnNeverExceedsTheLogCapacity(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const shards = 20
		a := newSingleStore(t, shards, 66<<20, 1<<20)
		var keys []string
		for i := 1; i <= shards; i++ {
			keys = append(keys, fmt.Sprint("large", i))
			a.put(i, keys[len(keys)-1], command.MaxValue)
		}
		for range 100 {
			a.driver.Tick()
			a.runUntilIdle()
			a.driver.Sync()
		}
		a.wantResponses(keys...)
		if a.workers[0].logs.stuck {
			t.Error("the replicas never resume")
		}
		a.put(1, "later", 1)
		a.runUntilIdle()
		a.wantResponses("later")
	})
}

// A worker could not act during the ticks that it missed, so they must not count towards its
// peers' timeouts.
func TestBusyWorkerSkipsMissedTicks(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 1<<20)
		w := a.workers[0]
		before := w.ticks
		for range 50 {
			a.driver.Tick()
		}
		a.runUntilIdle()
		if passed := w.ticks - before; passed != 1 {
			t.Errorf("%d ticks passed in one turn", passed)
		}
	})
}

// The store stops at an entry of a later format. Its pending writes must not reach the engine
// in another shard's batch, because a restart applies them again.
func TestNothingIsAppliedAfterAFault(t *testing.T) {
	e := mem.New(mem.Options{})
	var faults []error
	s := &Store{
		config:  Config{Engine: e, Fault: func(err error) { faults = append(faults, err) }},
		metrics: newMetrics(nil, func() float64 { return 0 }, func() float64 { return 0 }),
	}
	a := newApplier(s, newWorker(s, 0))
	defer a.close()
	broken, other := newMachine(t, e, 1), newMachine(t, e, 2)
	a.jobs.post(job{replica: broken, run: shard.Apply{Run: fsm.Run{Entries: []*raftpb.Entry{
		increment(1), raftmsg.Entry{Index: 2, Term: 1, Data: []byte{command.Format + 1, 0}}.Raft(),
	}}}})
	a.runOnce()
	if len(faults) != 1 || !errors.Is(faults[0], command.ErrNewerFormat) {
		t.Fatalf("faults: %v", faults)
	}
	a.jobs.post(job{replica: other, run: shard.Apply{Run: fsm.Run{Entries: []*raftpb.Entry{increment(1)}}}})
	a.runOnce()
	for _, h := range []*replicaHandle{broken, other} {
		if _, ok, err := h.view.Get(keys.AppendData(nil, []byte("n"))); ok || err != nil {
			t.Errorf("shard %v was written to after the fault (%v)", h.shard, err)
		}
	}
}

func newMachine(t *testing.T, e *mem.Engine, id ident.ShardID) *replicaHandle {
	space, err := e.CreateSpace()
	if err != nil {
		t.Fatal(err)
	}
	b := e.NewBatch()
	defer b.Release()
	state := fsm.State{Generation: 1}
	if err := errors.Join(fsm.Bootstrap(b, space, state, fsm.Configuration{}), e.Commit(b, true)); err != nil {
		t.Fatal(err)
	}
	view, err := e.View(space)
	if err != nil {
		t.Fatal(err)
	}
	return &replicaHandle{shard: id, view: view, waits: &waits.Replica{}, machine: fsm.NewMachine(id, 0, view, state, fsm.Configuration{})}
}

func increment(index uint64) *raftpb.Entry {
	data := command.AppendHeader(nil, command.Header{Proposer: 5, First: index, Count: 1})
	return raftmsg.Entry{Index: index, Term: 1, Data: (&command.Command{
		Kind: command.Increment, Key: []byte("n"), Number: 1,
	}).AppendTo(data)}.Raft()
}
