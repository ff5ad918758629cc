package store

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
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
	x := newSplitter(t, func(c *Config) { c.Engine = &secondImportFails{Engine: c.Engine} })
	x.prepare()
	x.markUntilLost(1, "no space left on device")
	x.wantSpaces(1)
	x.write(1)
}

func TestAnAlmostFullDiskEndsACopyButKeepsOneThatIsComplete(t *testing.T) {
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
		s.SetDiskLow(true)
	}
	x.markUntilLost(3, "almost full")
	x.stop(3)
	for _, child := range x.end(1, 2) {
		x.eventually("the child runs", func() bool { return isRunning(x.replica(1, child.Id)) && isRunning(x.replica(2, child.Id)) })
	}
}

// A copy at another index than that of the other stores would be taken for a damaged replica.
func TestAStoreThatSkippedTheMarkIgnoresItsRepetition(t *testing.T) {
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
}

// The placement driver gives up a copy that shows no progress.
func TestACopyShowsProgressInTheIndexOfExpiries(t *testing.T) {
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
}
