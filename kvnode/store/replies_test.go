package store

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/write"
)

// replyRig is a store with the smallest budget of replies, whose router reads when the test says so.
type replyRig struct {
	*txnRig
	unread []*Request
	// sample is called while replies are built; gets counts the readers' calls of the engine.
	sample func(place string)
	gets   int
}

func newReplyRig(t *testing.T) *replyRig {
	x := &replyRig{sample: func(string) {}}
	x.txnRig = newTxnRig(t, func(c *Config) { c.ReplyBytes = 32 << 20 })
	x.handle().view = sampledView{x.handle().view, x}
	return x
}

type sampledView struct {
	engine.View
	rig *replyRig
}

func (v sampledView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	v.rig.gets++
	v.rig.sample("reading")
	return v.View.GetMany(keys, found)
}

func (x *replyRig) submitUnread(call *kvpb.Request) *pendingCall {
	p := &pendingCall{}
	call.Target = x.target()
	x.Submit(&Request{Call: call, AwaitsSent: true, Respond: func(r *Request, response *kvpb.Response) {
		p.Response = response
		x.unread = append(x.unread, r)
		x.sample("responding")
	}})
	return p
}

// flood sends so many requests at once.
func (x *replyRig) flood(n int, call *kvpb.Request) (calls []*pendingCall) {
	for range n {
		calls = append(calls, x.submitUnread(call))
	}
	x.settle()
	return calls
}

func (x *replyRig) readResponses() {
	unread := x.unread
	x.unread = nil
	for _, r := range unread {
		r.Sent()
	}
	x.settle()
}

func (x *replyRig) readAllResponses() {
	for len(x.unread) > 0 {
		x.readResponses()
	}
}

func (x *replyRig) wantNoRoomInUse() {
	x.t.Helper()
	if used, waiters := x.replies.used(), x.replies.waiters(); used != 0 || waiters != 0 {
		x.t.Fatalf("%d bytes stay in use, and %d requests wait", used, waiters)
	}
}

// fillBudget leaves no room for a large reply until the router reads.
func (x *replyRig) fillBudget() {
	x.must(putCall("large", strings.Repeat("v", command.MaxValue-1024)))
	x.flood(7, getCall("large"))
	if x.replies.waiters() != 1 {
		x.t.Fatalf("%d requests wait", x.replies.waiters())
	}
}

func TestManyReadersOfACollectionCostNoMoreThanEachAlone(t *testing.T) {
	x := newReplyRig(t)
	x.must(fillCall("h", 40_000, "a"))
	x.gets = 0
	x.must(opCall("h", collection.HVals))
	alone := x.gets
	x.gets = 0
	const readers = 16
	calls := x.flood(readers, opCall("h", collection.HVals))
	if x.replies.waiters() < readers/2 {
		t.Fatalf("only %d wait", x.replies.waiters())
	}
	x.readAllResponses()
	for i, p := range calls {
		if len(p.GetGet().GetValue()) < 40_000*64 {
			t.Fatalf("reader %d got %v", i, p.GetError())
		}
	}
	if x.gets > readers*alone*102/100 {
		t.Errorf("%d readers took %d nodes, and one takes %d", readers, x.gets, alone)
	}
	x.wantNoRoomInUse()
}

func TestAnOpThatNeedsMoreThanTheBudgetRunsAlone(t *testing.T) {
	x := newReplyRig(t)
	x.fill(collection.List)
	x.replies.maxLarge = 5 << 20
	x.must(putCall("k", strings.Repeat("v", 1<<20)))
	x.flood(1, getCall("k"))
	list := x.waits(write.OpRead([]byte("c"), wholeList))
	later := x.waits(getCall("k")) // it would fit
	x.readResponses()
	if len(replyIn(t, list.Response).Items) != filledElements || !later.GetGet().GetFound() {
		t.Errorf("got %v and %v", list.GetError(), later.GetError())
	}
	x.wantNoRoomInUse()
}

func TestSmallRequestsPassThoseThatWaitForAReservation(t *testing.T) {
	x := newReplyRig(t)
	x.must(fillCall("h", 500, "a"))
	for _, key := range []string{"a", "b", "c", "d"} {
		x.must(putCall(key, strings.Repeat("v", 100<<10)))
	}
	x.fillBudget()
	x.must(getCall("a"))
	x.must(opCall("h", collection.HGetAll))
	x.must(&kvpb.Request{Call: &kvpb.Request_Put{Put: failingPut("a")}})
	x.must(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: gets("a")}})
	if page := x.must(pageCall("a", "e")).GetScanPage(); len(page.Records) != 2 || !page.More || string(page.Last) != "b" {
		t.Errorf("the page has %d records up to %q; more: %t", len(page.Records), page.Last, page.More)
	}
}

func TestARequestWithoutRoomIsShedAndHasNoEffect(t *testing.T) {
	x := newReplyRig(t)
	x.fill(collection.List)
	x.fillBudget()
	txn := txnWithOp(wholeList)
	txn.GetTxn().ThenOps = append(txn.GetTxn().ThenOps, puts("c").ThenOps...)
	appending := &kvpb.Request{Call: &kvpb.Request_Append{Append: &kvpb.AppendRequest{Key: []byte("large"), Value: []byte("v")}}}
	applied := x.handle().appliedIndex.Load()
	shed := []*pendingCall{x.waits(write.OpRead([]byte("c"), wholeList)), x.waits(txn), x.waits(appending)}
	page := x.waits(pageCall("large", ""))
	x.pass(maxReservationWaitMs * time.Millisecond)
	for i, p := range shed {
		if !x.wantRefusal(p, kvpb.Reason_REASON_BUSY, "read less at once").IsShed() {
			t.Errorf("the router would repeat request %d", i)
		}
	}
	if x.wantRefusal(page, kvpb.Reason_REASON_BUSY, "read less at once").IsShed() {
		t.Error("the router would end the scan")
	}
	if now := x.handle().appliedIndex.Load(); now != applied {
		t.Errorf("the writes took %d entries", now-applied)
	}
}

func TestAWriteIsAnsweredEvenIfItsReplyOverdrawsTheBudget(t *testing.T) {
	x := newReplyRig(t)
	x.fillBudget()
	txn := puts("k")
	txn.ThenOps[0].GetWrite().GetPut().Value = make([]byte, command.MaxValue) // absent when it is measured
	txn.ThenOps = append(txn.ThenOps, gets("k").ThenOps...)
	got := x.flood(1, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})[0].GetTxn()
	if !got.GetApplied() || len(got.Answers[1].GetGet().Value) != command.MaxValue {
		t.Fatal("the transaction has no full response")
	}
	x.readAllResponses()
	x.wantNoRoomInUse()
}

func TestTheQueueForRoomIsBoundedAndEndsWithTheStore(t *testing.T) {
	x := newReplyRig(t)
	x.fillBudget()
	x.replies.maxQueuedBytes = 3 * requestOverhead
	waiting := []*pendingCall{x.waits(getCall("large")), x.waits(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: gets("large")}})}
	x.wantRefusal(x.send(getCall("large")), kvpb.Reason_REASON_BUSY, "read less at once")
	x.closed = true
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	for _, p := range waiting {
		x.wantRefusal(p, kvpb.Reason_REASON_SHUTTING_DOWN, "stopping")
	}
}
