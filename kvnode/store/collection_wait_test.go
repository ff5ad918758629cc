package store

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func waitCall(key string, version uint64) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Wait{Wait: &kvpb.WaitRequest{Key: []byte(key), Version: version, WaitMs: 30_000}}}
}

func (x *txnRig) wantWoken(p *pendingCall, version uint64) {
	x.t.Helper()
	if got := p.GetWait(); !got.GetChanged() || got.Version != version {
		x.t.Fatalf("got %v, want a change to version %d", p.Response, version)
	}
}

func (x *txnRig) wantNoWaits() {
	x.t.Helper()
	if n, others := x.services.waits.Count(), x.inFlight.Load(); n != 0 || others != 0 {
		x.t.Errorf("%d Waits are left, and %d bytes are in flight", n, others)
	}
}

func TestAWaitEndsWithTheNextChangeOfItsKey(t *testing.T) {
	x := newTxnRig(t)
	first, second := x.waits(waitCall("h", 0)), x.waits(waitCall("h", 0))
	x.must(putCall("other", "v"))
	x.must(opCall("h", collection.HDel, "absent"))
	if first.Response != nil {
		t.Fatalf("without a change: %v", first.Response)
	}
	version := x.must(fillCall("h", 1, "a")).GetGeneric().Version
	x.wantWoken(first, version)
	x.wantWoken(second, version)
	x.wantWoken(x.send(waitCall("h", 0)), version)

	removal := x.waits(waitCall("h", version))
	x.must(deleteCall("h"))
	x.wantWoken(removal, 0)
	x.wantWoken(x.send(waitCall("h", version)), 0)

	commit, a := x.waits(waitCall("h", 0)), x.attempt(1)
	x.must(prepareCall(a, &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(fillCall("h", 1, "a"))}}))
	x.must(finishCall(a, true))
	x.wantWoken(commit, x.handle().version.Load())
	x.wantNoWaits()
}

func TestAWriteRightAfterTheCheckOfAWaitIsNotMissed(t *testing.T) {
	x := newTxnRig(t)
	push, wait := x.submit(fillCall("h", 1, "a")), x.submit(waitCall("h", 0))
	for x.driver.Work(0) { // the write is committed, and the check is queued
	}
	x.driver.Read()
	x.driver.Apply(0)
	if push.Response == nil {
		t.Fatal("the write was not applied between the check and its result")
	}
	x.settle()
	x.wantWoken(wait, push.GetGeneric().Version)
}

type connection struct{ closed bool }

func (c *connection) Gone() bool { return c.closed }

func TestAWaitEndsWithItsTimeItsCancellationOrItsConnection(t *testing.T) {
	x := newTxnRig(t)
	short, canceled, cancel, left := waitCall("h", 0), waitCall("h", 0), waitCall("h", 0), waitCall("h", 0)
	short.TimeoutMs = 4000
	canceled.GetWait().Id = 5
	cancel.GetWait().Id, cancel.GetWait().Cancel = 5, true
	left.Target = x.target()
	router := &connection{}
	x.Submit(&Request{Call: left, Context: router, Respond: func(*Request, *kvpb.Response) {}})
	timed, named := x.waits(short), x.waits(canceled)

	x.must(cancel)
	x.pass(time.Second)
	if named.GetWait() == nil || named.GetWait().Changed || x.services.waits.Count() != 2 {
		t.Fatalf("the canceled Wait got %v, and %d are left", named.Response, x.services.waits.Count())
	}
	router.closed = true
	x.pass(2 * time.Second)
	if timed.GetWait() == nil || timed.GetWait().Changed {
		t.Errorf("after half of its timeout the Wait got %v", timed.Response)
	}
	x.wantNoWaits()
}

func TestWaitsAreBoundedAndKeepNoOtherRequestOut(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.MaxInFlightBytes = 16 << 10 })
	key := strings.Repeat("k", 1000)
	x.waits(waitCall(key, 0))
	held := x.waits(waitCall(key, 0))
	x.wantRefusal(x.send(waitCall(key, 0)), reasonBusy, "blocked commands")
	x.must(putCall("k", strings.Repeat("v", 15<<10)))
	x.closed = true
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	x.wantRefusal(held, kvpb.Reason_REASON_SHUTTING_DOWN, "stopping")
}

func TestAWaitLeavesItsGroupQuiesced(t *testing.T) {
	x := newTxnRig(t)
	x.pass(3 * time.Second)
	x.waits(waitCall("h", 0))
	if !x.driver.Quiesced(1) {
		t.Error("the group is awake")
	}
}

// holdWait returns the store that holds a Wait for shard 1, and the channel of its response.
func (c *cluster) holdWait() (holder ident.StoreID, responses chan *kvpb.Response) {
	c.eventually("a leader holds the Wait", func() bool {
		holder, responses = holder%3+1, make(chan *kvpb.Response, 1)
		call, s, to := waitCall("awaited", 0), c.stores[holder], responses
		call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
		s.Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { to <- r }})
		c.eventually("it is held or refused", func() bool { return len(to) > 0 || s.services.waits.Count() > 0 })
		return len(to) == 0
	})
	return holder, responses
}

func TestAWaitEndsWhenItsLeaderIsCutOff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newSplitter(t, func(*Config) {})
		leader, responses := c.holdWait()
		c.isolate(leader)
		if got := <-responses; got.GetError().GetReason() != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("got %v", got)
		}
	})
}
