package store

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestAResponseNeedsTheLastUnsettledRunUpToItsBatch(t *testing.T) {
	var s settling
	expect := func(why string, want map[uint64]uint64) {
		t.Helper()
		for batch, index := range want {
			if got := s.needs(batch); got != index {
				t.Errorf("%s: batch %d needs entry %d, want %d", why, batch, got, index)
			}
		}
	}
	now := func() uint64 { return 0 }
	expect("a follower", map[uint64]uint64{0: math.MaxUint64})
	s.begin(3, 10, 0)
	s.add(4, 9, now)
	s.add(5, 12, now)
	s.add(7, 15, now)
	expect("a new leader", map[uint64]uint64{0: 10, 4: 10, 6: 12, 9: 15})
	s.advance(13, nil)
	expect("after a report", map[uint64]uint64{0: 0, 6: 0, 7: 15})
	for i := range uint64(2 * maxUnsettledRuns) {
		s.add(8+i, 16+i, now)
	}
	if len(s.runs) != maxUnsettledRuns || s.needs(7+2*maxUnsettledRuns) != 15+2*maxUnsettledRuns {
		t.Errorf("the list has %d runs, and ends with %v", len(s.runs), s.runs[len(s.runs)-1])
	}
	s.end()
	expect("a deposed leader", map[uint64]uint64{0: math.MaxUint64})
}

// hangingSyncs is a disk whose syncs wait between hang and resume.
type hangingSyncs struct {
	engine.Engine
	mu      sync.Mutex
	resumed chan struct{}
}

func (e *hangingSyncs) hang() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.resumed = make(chan struct{})
}

func (e *hangingSyncs) resume() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.resumed != nil {
		close(e.resumed)
		e.resumed = nil
	}
}

func (e *hangingSyncs) wait() {
	e.mu.Lock()
	resumed := e.resumed
	e.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

func (e *hangingSyncs) Sync() error {
	e.wait()
	return e.Engine.Sync()
}

func (e *hangingSyncs) Commit(b engine.Batch, sync bool) error {
	if sync {
		e.wait()
	}
	return e.Engine.Commit(b, sync)
}

// withHangingFollowers runs a test on a shard that has settled the key "old", and whose followers' syncs then hang.
func withHangingFollowers(t *testing.T, test func(c *cluster, leader ident.StoreID, disks *[4]hangingSyncs)) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var disks [4]hangingSyncs
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level = level.MajoritySync
			c.config = func(s *Config) {
				d := &disks[s.Store]
				d.Engine = s.Engine
				s.Engine, s.Sync, s.TickEvery = d, SyncAlways, steadyTick
			}
		})
		c.ask(1, putCall("old", "v"))
		leader := c.leader()
		for id := range c.stores {
			defer disks[id].resume()
			if id != leader {
				disks[id].hang()
			}
		}
		test(c, leader, &disks)
	})
}

// begin submits a call, and returns where its response will be.
func (c *cluster) begin(id ident.StoreID, call *kvpb.Request) chan *kvpb.Response {
	call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	responses := make(chan *kvpb.Response, 1)
	c.stores[id].Submit(&Request{Call: call, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
	synctest.Wait()
	return responses
}

func TestNothingShowsAWriteUntilAFollowerHasSyncedIt(t *testing.T) {
	withHangingFollowers(t, func(c *cluster, leader ident.StoreID, disks *[4]hangingSyncs) {
		held := map[string]chan *kvpb.Response{"put": c.begin(leader, putCall("new", "v"))}
		for name, call := range map[string]*kvpb.Request{"get": getCall("new"), "fetch": fetchCall("old", "new"), "scan": pageCall("a", "z")} {
			held[name] = c.begin(leader, call)
		}
		time.Sleep(time.Second) // Virtual time passes only once nothing else can happen.
		for name, response := range held {
			if len(response) > 0 {
				c.t.Fatalf("the %s got %v", name, <-response)
			}
		}
		if settled, stale := c.call(leader, 1, getCall("old")), c.call(leader, 1, staleGetCall("new")); !settled.GetGet().GetFound() || !stale.GetGet().GetFound() {
			c.t.Errorf("a settled key reads as %v, and a stale read gives %v", settled, stale)
		}
		merged := countersCall(gatedPrefix)
		merged.GetCounters().Others = &kvpb.Targets{}
		if got := c.call(leader, 1, merged); len(got.GetCounters().GetLeftOut()) != 1 {
			c.t.Errorf("a read of many shards does not leave this one out: %v", got)
		}
		disks[leader%3+1].resume()
		for name, response := range held {
			if got := <-response; got.GetError() != nil {
				c.t.Errorf("the %s got %v", name, got)
			}
		}
	})
}

func TestAnUnsettledWriteEndsAsUnknownAndAReadOfItIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		timeoutMs   uint32
		write, read kvpb.Reason
	}{
		"deposed": {0, kvpb.Reason_REASON_LEADERSHIP_LOST, kvpb.Reason_REASON_NOT_LEADER},
		"late":    {300, kvpb.Reason_REASON_DEADLINE_PASSED, kvpb.Reason_REASON_DEADLINE},
	} {
		withHangingFollowers(t, func(cluster *cluster, leader ident.StoreID, _ *[4]hangingSyncs) {
			put, get := putCall("new", "v"), getCall("new")
			put.TimeoutMs, get.TimeoutMs = c.timeoutMs, c.timeoutMs
			write, read := cluster.begin(leader, put), cluster.begin(leader, get)
			if c.timeoutMs == 0 {
				cluster.isolate(leader)
			}
			if d := (<-write).GetError(); d.GetKind() != kvpb.Kind_KIND_UNKNOWN || d.Reason != c.write {
				t.Errorf("%s: the write got %v", name, d)
			}
			if d := (<-read).GetError(); d.GetKind() != kvpb.Kind_KIND_REFUSED || d.Reason != c.read {
				t.Errorf("%s: the read got %v", name, d)
			}
		})
	}
}

func TestOnlyTheStepOfACutThatPinsWaitsForUnsettledWrites(t *testing.T) {
	withHangingFollowers(t, func(c *cluster, leader ident.StoreID, disks *[4]hangingSyncs) {
		step := func(s kvpb.CutStep) chan *kvpb.Response {
			return c.begin(leader, &kvpb.Request{Call: &kvpb.Request_CutStep{CutStep: &kvpb.CutStepRequest{Cut: 1, Step: s}}})
		}
		c.begin(leader, putCall("new", "v"))
		if got := <-step(kvpb.CutStep_CUT_STEP_DRAIN); got.GetError() != nil {
			c.t.Fatalf("the drain got %v", got)
		}
		pinned := step(kvpb.CutStep_CUT_STEP_PIN)
		if len(pinned) > 0 {
			c.t.Fatalf("the pin got %v", <-pinned)
		}
		disks[leader%3+1].resume()
		if got := <-pinned; got.GetError() != nil {
			c.t.Errorf("the pin got %v", got)
		}
	})
}
