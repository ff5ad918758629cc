package store

import (
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/collection"
)

// localRig has a lease, and serves the key "k" locally.
type localRig struct{ *txnRig }

func newLocalRig(t *testing.T) *localRig {
	x := &localRig{}
	x.txnRig = newTxnRig(t, func(c *Config) {
		c.Leases, c.Sync = true, SyncAlways
		c.Boottime = func() shard.Instant {
			if x.txnRig == nil {
				return 1
			}
			return shard.Instant(x.nowMs * 1e6)
		}
	})
	x.NoteClusterLevel(level.Newest)
	x.pass(2 * time.Second)
	x.must(putCall("k", "v"))
	x.wantDeclined(getCall("k"))
	x.must(unconfirmedGetCall("k")) // a script sends no other read
	x.wantLocal(getCall("k"))
	return x
}

func (x *localRig) routed(call *kvpb.Request) *kvpb.Request {
	if call.Target == nil {
		call.Target = x.target()
	}
	return call
}

func (x *localRig) wantLocal(call *kvpb.Request) *kvpb.Response {
	x.t.Helper()
	got := x.LocalReads.Read(x.routed(call))
	if got == nil {
		x.t.Fatalf("%v was declined", call)
	}
	return got
}

func (x *localRig) wantDeclined(call *kvpb.Request) {
	x.t.Helper()
	before := x.handle().served.reads.Load()
	if got := x.LocalReads.Read(x.routed(call)); got != nil {
		x.t.Errorf("%.100s got %.100s", call, got)
	}
	if counted, reserved := x.handle().served.reads.Load()-before, x.replies.used(); counted != 0 || reserved != 0 {
		x.t.Errorf("%.100s counts as %d reads, and keeps %d bytes", call, counted, reserved)
	}
}

// wantDeclinedAfter lets something happen between the read of the value and the last checks.
func (x *localRig) wantDeclinedAfter(meanwhile func()) {
	x.t.Helper()
	l := x.LocalReads.Begin(x.routed(getCall("k")))
	l.Run()
	meanwhile()
	if got := l.Finish(); got != nil {
		x.t.Errorf("got %v", got)
	}
}

func TestALocalReadEqualsASubmittedOne(t *testing.T) {
	x := newLocalRig(t)
	x.must(fillCall("h", 60, "a"))
	x.must(putCall("8 KiB", strings.Repeat("v", 8<<10)))
	for _, call := range []*kvpb.Request{
		getCall("k"), getCall("absent"), getCall("8 KiB"), opCall("h", collection.HVals), fetchCall("k", "absent"),
		fetchOpCall("h", encodeOp(collection.HLen)), fetchNodesCall("h", 0, encodeOp(collection.HGet, "7"), 0),
	} {
		before := x.handle().served.reads.Load()
		if got, want := x.wantLocal(call), x.must(call); !proto.Equal(got, want) {
			t.Errorf("%v got %v, want %v", call, got, want)
		}
		if counted, reserved := x.handle().served.reads.Load()-before, x.replies.used(); int(counted) != 2*max(1, len(call.GetFetch().GetKeys())) || reserved != 0 {
			t.Errorf("%v: two reads count as %d, and keep %d bytes", call, counted, reserved)
		}
	}
}

func TestALocalReadDeclinesWhatIsLargeOrInvalid(t *testing.T) {
	x := newLocalRig(t)
	x.must(fillCall("h", 1000, "a"))
	x.must(putCall("large", strings.Repeat("v", 100<<10)))
	for _, call := range []*kvpb.Request{
		putCall("k", "w"), pageCall("", ""), getCall(""), getCall("h"), getCall("large"), opCall("h", collection.HVals),
		fetchCall(strings.Fields(strings.Repeat("k ", maxReadBatch+1))...), fetchOpCall("h", encodeOp(collection.HSet, "f", "v")),
	} {
		x.wantDeclined(call)
	}
}

func TestALocalReadChecksTheEpoch(t *testing.T) {
	x := newLocalRig(t)
	call := x.routed(getCall("k"))
	call.Target.Epoch.Version++
	x.wantDeclined(call)
}

func TestALocalReadChecksTheSuspension(t *testing.T) {
	x := newLocalRig(t)
	x.workers[0].repairs.suspend(x.handle(), suspension{space: x.handle().view.Space(), reason: "it differs", differs: true})
	x.wantDeclined(getCall("k"))
}

func TestALocalReadChecksForAFault(t *testing.T) {
	x := newLocalRig(t)
	x.config.Fault = func(error) {}
	x.fault("commit", errors.New("the disk is gone"))
	x.wantDeclined(getCall("k"))
}

func TestALocalReadChecksTheLocks(t *testing.T) {
	x := newLocalRig(t)
	a := x.prepare(1, "k")
	x.wantDeclined(getCall("k"))
	x.must(finishCall(a, true))
	x.wantLocal(getCall("k"))
}

func TestALocalReadShowsNoUnsyncedWrite(t *testing.T) {
	x := newLocalRig(t)
	x.apply(putCall("new", "v"))
	x.wantDeclined(getCall("new"))
	x.wantLocal(getCall("k"))
	x.settle()
	x.wantLocal(getCall("new"))
}

func TestALocalReadChecksTheLeaseBeforeAndAfterwards(t *testing.T) {
	x := newLocalRig(t)
	x.wantDeclinedAfter(func() { x.nowMs += 60_000 })
	x.handle().leader.lease = &shard.Lease{} // of a new leader
	if l := x.LocalReads.Begin(x.routed(getCall("k"))); l != nil {
		l.Finish()
		t.Error("a read began without a lease")
	}
}

func TestALocalReadChecksTheTerm(t *testing.T) {
	x := newLocalRig(t)
	x.wantDeclinedAfter(func() { x.handle().term.Add(1) })
}

func TestALocalReadLeavesAnExpiryToTheLog(t *testing.T) {
	x := newLocalRig(t)
	x.must(putFor("k", "v", 20))
	x.nowMs += 15
	if got := x.wantLocal(getCall("k")).GetGet(); got.TtlMs != 5 {
		t.Errorf("after 15 of 20 ms: %v", got)
	}
	x.nowMs -= 10 // as if the clocks of other stores had lowered the cap
	if got := x.must(getCall("k")).GetGet(); got.TtlMs != 5 {
		t.Errorf("the TTL has risen: %v", got)
	}
	x.nowMs += 20
	x.wantDeclined(getCall("k"))
	x.must(getCall("k"))
	if got := x.wantLocal(getCall("k")).GetGet(); got.Found {
		t.Errorf("after its expiry: %v", got)
	}
}

func TestALocalReadLeavesExpiredFieldsToTheLog(t *testing.T) {
	x := newLocalRig(t)
	x.must(fillCall("h", 3, "a"))
	x.must(expireFirstField("h"))
	x.nowMs += 1000
	x.must(getCall("k")) // renews the lease
	x.wantLocal(getCall("k"))
	x.wantDeclined(opCall("h", collection.HLen))
}

func TestALocalReadKeepsItsKeyFromEviction(t *testing.T) {
	x := newLocalRig(t)
	x.EvictionFence.SetRevision(cacheRevision)
	x.must(evictCall(-1))
	x.later(putCall(inCache("a"), "v"))
	x.later(putCall(inCache("b"), "v"))
	x.nowMs++
	x.wantLocal(getCall(inCache("a")))
	x.must(evictCall(1))
	x.wantKeys("k", "a")
}

func TestLocalReadsKeepTheLeaseAndAnIdleShardQuiesces(t *testing.T) {
	x := newLocalRig(t)
	for range 100 {
		x.pass(2 * x.config.TickEvery)
		x.wantLocal(getCall("k"))
	}
	x.pass(time.Minute)
	if record := x.LocalReads.leaders.find(1); record != nil || !x.driver.Quiesced(1) {
		t.Errorf("the idle shard has a record: %t; it is quiesced: %t", record != nil, x.driver.Quiesced(1))
	}
}

func TestLocalReadsThatHangAreBoundedAndWatched(t *testing.T) {
	x := newLocalRig(t)
	defer x.LocalReads.Begin(x.routed(getCall("k"))).Finish()
	x.wantDeclined(getCall("k")) // the store has one slot
	for range 51 {               // a step hangs after 50 checks
		x.watchdog.Check()
	}
	if p := x.DiskProblem(); !strings.Contains(p.GetWhat(), "hangs: a read") {
		t.Errorf("the problem is %v", p)
	}
}

// The engine fails the test if a view is used after its release, or is never released.
func TestLocalReadsRunBesideTheLoopsAndOutlastTheStore(t *testing.T) {
	var readers sync.WaitGroup
	var stop atomic.Bool
	t.Cleanup(func() { // after that of the cluster
		stop.Store(true)
		readers.Wait()
	})
	c, _ := leased(t, 1)
	call := getCall("k")
	c.ask(1, putCall("k", "v"))
	call.Target = new(txnRig).target()
	for _, s := range c.stores {
		readers.Go(func() {
			for !stop.Load() {
				if got := s.LocalReads.Read(call); got != nil && string(got.GetGet().GetValue()) != "v" {
					t.Errorf("got %v", got)
				}
				runtime.Gosched()
			}
		})
	}
	c.eventually("reads are local", func() bool {
		c.ask(1, putCall("k", "v"))
		c.got("k")
		return c.counted("local_reads_total") > 100
	})
}

func BenchmarkLocalRead(b *testing.B) {
	c, _ := leased(b, 1)
	c.ask(1, putCall("k", "v"))
	call := getCall("k")
	call.Target = new(txnRig).target()
	var leader *LocalReads
	c.eventually("a read is local", func() bool {
		c.got("k")
		for _, s := range c.stores {
			if s.LocalReads.Read(call) != nil {
				leader = s.LocalReads
			}
		}
		return leader != nil
	})
	b.ReportAllocs()
	for b.Loop() {
		if leader.Read(call) == nil {
			c.got("k")
		}
	}
}
