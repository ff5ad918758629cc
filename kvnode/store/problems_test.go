package store

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// wantProblemsAfter passes ticks and compares the kinds of the store's problems.
func (a *singleStore) wantProblemsAfter(ticks int, want ...string) {
	a.t.Helper()
	for range ticks {
		a.driver.Tick()
		a.runUntilIdle()
	}
	var got []string
	for _, p := range a.Problems() {
		got = append(got, p.Kind)
	}
	if !slices.Equal(got, want) {
		a.t.Fatalf("problems %v, want %v", a.Problems(), want)
	}
}

func TestAnIdleStoreWritesARemovedLogAgain(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var logged strings.Builder
		a := newSingleStore(t, 20, 66<<20, 8<<20, func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&logged, nil)) })
		a.put(1, "k", 10)
		a.runUntilIdle()
		if err := os.RemoveAll(a.config.LogDir); err != nil {
			t.Fatal(err)
		}
		for range checkTicks + 10 {
			a.wantProblemsAfter(1)
		}
		a.wantLogsInFiles(20)
		for _, line := range []string{"files of the Raft log were removed", "the Raft log is complete again"} {
			if n := strings.Count(logged.String(), line); n != 1 {
				t.Errorf("%d lines say %q:\n%s", n, line, &logged)
			}
		}
	})
}

// wantLogsInFiles ends the store as a crash would, and counts the logs that a start finds.
func (a *singleStore) wantLogsInFiles(want int) {
	a.t.Helper()
	a.driver.Crash()
	a.closed = true
	a.config.Segments.Close()
	manifest, err := a.config.Local.Manifest()
	if err != nil {
		a.t.Fatal(err)
	}
	files, err := segment.Open(segment.Options{
		Path: a.config.LogDir, Boot: 2, Workers: 1, BudgetBytes: 66 << 20,
		Owner: segment.Owner{Cluster: 7, Store: 1, OSBoot: "boot"},
	})
	if err != nil {
		a.t.Fatal(err)
	}
	defer files.Close()
	found, err := files.Recover(manifest)
	if err != nil || len(found.Persisted) != want {
		a.t.Fatalf("a start finds %+v, and the error %v; want %d logs", found, err, want)
	}
}

func TestALogThatCannotBeWrittenAgainIsReportedUntilItCan(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		dir := a.config.LogDir
		if err := errors.Join(os.RemoveAll(dir), os.Symlink("nowhere", dir)); err != nil {
			t.Fatal(err)
		}
		a.wantProblemsAfter(checkTicks, pdpb.ProblemLogMissing)
		a.put(1, "k", 10) // a successful write does not clear it
		a.wantProblemsAfter(1, pdpb.ProblemLogMissing)
		if !strings.Contains(a.LogState(), dir) || a.logStuck() {
			t.Errorf("state %q, stuck: %v", a.LogState(), a.logStuck())
		}

		// No new file can be created, so the open one grows to the limit.
		for range 20 {
			a.put(1, "k", 1<<20)
			a.put(1, "k", 3<<20)
			a.runUntilIdle()
			a.driver.Sync()
		}
		a.wantProblemsAfter(backpressureTicks, pdpb.ProblemLogFull, pdpb.ProblemLogMissing)

		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		a.wantProblemsAfter(checkTicks + 10)
		a.wantLogsInFiles(1)
	})
}

func TestALogThatTakesLongToWriteAgainIsReported(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		if err := os.RemoveAll(a.config.LogDir); err != nil {
			t.Fatal(err)
		}
		for range checkTicks + backpressureTicks { // the recorder does not run, so no new file is listed
			a.driver.Tick()
			a.driver.Work(0)
		}
		a.wantProblemsAfter(0, pdpb.ProblemLogMissing)
		a.wantProblemsAfter(10)
	})
}

func TestOnlyALongStallIsAProblem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		stalled := true
		a.config.Stalled = func() bool { return stalled }
		a.wantProblemsAfter(backpressureTicks - 1)
		a.wantProblemsAfter(1, pdpb.ProblemWritesStalled)
		stalled = false
		a.wantProblemsAfter(1)
	})
}

func TestAWrongClockIsAProblem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		a.clocks.Store(&clockStatus{own: 900, skewed: true})
		a.wantProblemsAfter(0, pdpb.ProblemClockSkew)
	})
}

func TestALeaderThatIsLowOnDiskAcceptsOnlyReadsAndDeletions(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		del := &kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("k")}}}
		put := &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("l")}}}
		batch := func(writes ...*kvpb.Write) *kvpb.Request {
			return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: writes}}}
		}
		for _, low := range []bool{true, false} {
			a.diskLow.Store(low)
			for call, adds := range map[*kvpb.Request]bool{
				putCall("k", "v"): true, batch(del, put): true, getCall("k"): false, batch(del): false,
				{Call: &kvpb.Request_Delete{Delete: del.GetDelete()}}: false,
			} {
				call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
				var got *kvpb.Response
				a.Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { got = r }})
				if a.runUntilIdle(); got == nil || (got.GetError() != nil) != (low && adds) {
					t.Errorf("low=%v, %v: %v", low, call, got)
				}
			}
		}
	})
}
