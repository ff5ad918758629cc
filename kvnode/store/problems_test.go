package store

import (
	"os"
	"slices"
	"strings"
	"testing"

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

func TestAMissingLogIsReportedUntilItIsBack(t *testing.T) {
	a := newSingleStore(t, 1, 66<<20, 8<<20)
	dir := a.config.LogDir
	if err := os.Rename(dir, dir+".away"); err != nil {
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
	a.wantProblemsAfter(backpressureTicks, pdpb.ProblemLogMissing, pdpb.ProblemLogFull)

	if err := os.Rename(dir+".away", dir); err != nil {
		t.Fatal(err)
	}
	a.wantProblemsAfter(checkTicks)
}

func TestOnlyALongStallIsAProblem(t *testing.T) {
	a := newSingleStore(t, 1, 66<<20, 8<<20)
	stalled := true
	a.config.Stalled = func() bool { return stalled }
	a.wantProblemsAfter(backpressureTicks - 1)
	a.wantProblemsAfter(1, pdpb.ProblemWritesStalled)
	stalled = false
	a.wantProblemsAfter(1)
}

func TestAWrongClockIsAProblem(t *testing.T) {
	a := newSingleStore(t, 1, 66<<20, 8<<20)
	a.clocks.Store(&clockStatus{own: 900, skewed: true})
	a.wantProblemsAfter(0, pdpb.ProblemClockSkew)
}

func TestALeaderThatIsLowOnDiskAcceptsOnlyReadsAndDeletions(t *testing.T) {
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
}
