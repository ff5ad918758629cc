package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// secondImportFails is an engine whose disk fills up between two imports.
type secondImportFails struct {
	engine.Engine
	imports atomic.Int32
}

func (e *secondImportFails) Import() (engine.Importer, error) {
	importer, err := e.Engine.Import()
	if e.imports.Add(1) == 2 {
		importer = unfinishable{importer}
	}
	return importer, err
}

type unfinishable struct{ engine.Importer }

func (unfinishable) Finish() (engine.Space, error) { return 0, errors.New("no space left on device") }

// markUntilLost repeats the Mark until a store reports that it has no copy, and checks the reason.
func (x *splitter) markUntilLost(store ident.StoreID, reason string) {
	x.t.Helper()
	mark := &pdpb.Order{Shard: x.parent, Step: &pdpb.Order_Mark{Mark: &pdpb.Mark{ConfIndex: 1}}}
	var report *pdpb.SplitReport
	x.eventually("the copy is complete or lost", func() bool {
		for _, s := range x.stores {
			s.Execute(mark)
		}
		report = x.replica(store, 1).Split
		return report.Stage == pdpb.SplitStage_SPLIT_STAGE_FAILED || report.Stage == pdpb.SplitStage_SPLIT_STAGE_COPIED
	})
	if !strings.Contains(report.Reason, reason) {
		x.t.Fatalf("store %v reports %v, want the reason %q", store, report, reason)
	}
}

func TestAFailedImportCostsOnlyTheCopy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(c *Config) { c.Engine = &secondImportFails{Engine: c.Engine} })
		x.prepare()
		x.markUntilLost(1, "no space left on device")
		x.wantSpaces(1)
		x.write(1)
	})
}

func TestAnAlmostFullDiskEndsACopyButKeepsOneThatIsComplete(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(c *Config) {
			if c.Store == 3 {
				c.CopyStepBytes, c.CopyBytesPerSecond = 1, 1
			}
		})
		x.prepare()
		marked := func(r *pdpb.ReplicaReport) bool { return !atStage(pdpb.SplitStage_SPLIT_STAGE_PREPARED)(r) }
		x.instruct(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_Mark{Mark: &pdpb.Mark{ConfIndex: 1}}}, marked, 1, 2, 3)
		x.copy(1, 2)
		for _, s := range x.stores {
			s.SetDiskRoom(roomLow)
		}
		x.markUntilLost(3, "almost full")
		x.stop(3)
		for _, child := range x.end(1, 2) {
			x.eventually("the child runs", func() bool { return isRunning(x.replica(1, child.Id)) && isRunning(x.replica(2, child.Id)) })
		}
	})
}

// A copy at another index than that of the other stores would be taken for a damaged replica.
func TestAStoreThatSkippedTheMarkIgnoresItsRepetition(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(c *Config) { c.RetainBytes = keepLittle })
		x.prepare()
		late := x.stores[3]
		late.mu.Lock()
		skipping := late.splits[1]
		late.mu.Unlock()
		// As if no tick came between the snapshot and the second Mark.
		x.eventually("no review is queued", func() bool { return skipping.reviewQueued.CompareAndSwap(false, true) })
		x.isolate(3)
		x.copy(1, 2)
		x.eventually("the leader's log has lost the mark", func() bool {
			x.ask(1, putCall("filler", strings.Repeat("v", keepLittle/4)))
			return x.replica(1, 1).Applied > x.replica(3, 1).Applied+100 && max(x.replica(1, 1).LogBytes, x.replica(2, 1).LogBytes) <= 4*keepLittle
		})
		x.isolate(0)
		applied := x.replica(1, 1).Applied
		x.eventually("store 3 has caught up", func() bool { return x.replica(3, 1).Applied >= applied })
		x.markUntilLost(3, "a snapshot replaced")
	})
}

// The placement driver gives up a copy that shows no progress.
func TestACopyShowsProgressInTheIndexOfExpiries(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		for i := range x.keys {
			x.ask(1, putFor(fmt.Sprint("key", i), "v", 3_600_000))
		}
		x.prepare()
		x.copy(1, 2, 3)
		s := x.stores[1]
		s.mu.Lock()
		j := s.splits[1].copying
		s.mu.Unlock()
		if got := j.recordsRead.Load(); got != uint64(2*x.keys) || j.expiries != uint64(x.keys) {
			t.Errorf("of %d keys that expire it has counted %d records, and expected %d expiries", x.keys, got, j.expiries)
		}
	})
}

func TestAStoreNamesTheChildrenAfterItHasDroppedTheParent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		x.copy(1, 2, 3)
		children := x.end(1, 2, 3)
		x.eventually("the children run", func() bool { return isRunning(x.replica(1, 2)) && isRunning(x.replica(1, 3)) })
		want := x.call(1, 1, getCall("key1")).GetError().Successors
		discard := func(record *metapb.Shard) {
			record = proto.CloneOf(record)
			record.Stores = nil
			step := &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: x.replica(1, record.Id).Peer}}
			x.instruct(&pdpb.Order{Shard: record, Step: step}, func(r *pdpb.ReplicaReport) bool { return r == nil }, 1)
		}
		discard(x.parent)
		x.restart(1)

		d := x.call(1, 1, putCall("key1", "late")).GetError()
		if d.GetReason() != kvpb.Reason_REASON_EPOCH_STALE || len(d.Successors) != len(want) {
			t.Fatalf("the store answers %v", d)
		}
		for i, got := range d.Successors {
			if got.Shard != want[i].Shard || !proto.Equal(got.Range, want[i].Range) || !proto.Equal(got.Epoch, want[i].Epoch) || len(got.Peers) != 3 {
				t.Errorf("it names %v, and the parent named %v", got, want[i])
			}
		}
		returned := &metapb.Shard{Id: 1, Generation: 3, Version: 3}
		if d := x.callChild(1, returned, getCall("key1")).GetError(); d.GetReason() != kvpb.Reason_REASON_NO_SHARD {
			t.Errorf("for a parent that has returned it answers %v", d)
		}
		discard(children[0])
		if d := x.call(1, 1, getCall("key1")).GetError(); d.GetReason() != kvpb.Reason_REASON_NO_SHARD {
			t.Errorf("with one child it answers %v", d)
		}
	})
}

// commitHistory is an engine that keeps a copy of its disk after each commit.
type commitHistory struct {
	*mem.Engine
	mu      sync.Mutex
	commits []pastCommit
}

type pastCommit struct {
	disk   *mem.Engine
	synced bool
}

func (e *commitHistory) Commit(b engine.Batch, synced bool) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	err := e.Engine.Commit(b, synced)
	e.commits = append(e.commits, pastCommit{e.Copy(), synced})
	return err
}

// A real crash would often come too late: any later sync also covers the child's start.
func TestAPowerFailureDoesNotUndoTheStartOfAChild(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		histories := map[ident.StoreID]*commitHistory{}
		x := newSplitter(t, func(c *Config) {
			histories[c.Store] = &commitHistory{Engine: c.Engine.(*mem.Engine)}
			c.Sync, c.Engine = SyncNever, histories[c.Store]
		})
		x.prepare()
		x.copy(1, 2, 3)
		children := x.end(1, 2, 3)
		for id, history := range histories {
			x.eventually("both children run", func() bool { return isRunning(x.replica(id, 2)) && isRunning(x.replica(id, 3)) })
			x.stop(id)
			for _, child := range children {
				start := slices.IndexFunc(history.commits, func(c pastCommit) bool {
					local, err := localspace.Open(c.disk.Copy(), localspace.Start{OSBoot: "next", Random: rand.Uint64})
					x.must(err)
					defer local.Close()
					row, err := local.Replica(ident.ShardID(child.Id))
					return err == nil && row.GetState() == localpb.ReplicaState_REPLICA_STATE_RUNNING
				})
				if start < 0 || !history.commits[start].synced {
					t.Errorf("safety violation: store %v has run shard %d, but has not recorded its start in a synced commit", id, child.Id)
				}
			}
		}
	})
}
