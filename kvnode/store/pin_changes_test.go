package store

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

func heldDrainCall(cut uint64) *kvpb.Request {
	call := cutCall(cut, stepDrain)
	call.GetCutStep().HoldHistory = true
	return call
}

func newDeltaRig(t *testing.T) *txnRig {
	x := newTxnRig(t, func(c *Config) { c.FeedRetain, c.FeedHold, c.FeedShardBytes = 2*time.Second, 20*time.Second, 32<<10 })
	return x
}

// heldCut makes a cut, and returns its position and the request for its changes after another.
func (x *txnRig) heldCut(cut uint64, after *kvpb.FeedPosition) (*kvpb.FeedPosition, *kvpb.Request) {
	x.t.Helper()
	x.must(heldDrainCall(cut))
	pin := x.must(cutCall(cut, stepPin)).GetCutStep()
	x.must(cutCall(cut, stepConfirm))
	changes := &kvpb.PinPageRequest{Cut: cut, Index: pin.Index, ChangedAfter: &kvpb.CutPosition{Range: &metapb.HashRange{Last: math.MaxUint32}, Position: after}}
	return pin.Position, &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: changes}}
}

func TestAHeldHistoryOutlastsThatOfWatchesAndThenEnds(t *testing.T) {
	x := newDeltaRig(t)
	x.must(putCall("unchanged", "1"))
	first, _ := x.heldCut(1, nil)
	for range 100 { // they fill several records of the history
		x.must(putCall("b", "1"))
	}
	x.must(putCall("a", "2"))
	x.pass(10 * time.Second)
	second, changes := x.heldCut(2, first)
	x.must(putCall("a", "after the cut"))
	if got := x.must(changes); pinned(got) != "b=1 a=2" || got.GetPinPage().Reached != nil {
		t.Errorf("the changes are %v", got)
	}
	x.pass(25 * time.Second)
	if x.handle().machine.History().Recording {
		t.Error("the shard records after the end of its hold")
	}
	_, changes = x.heldCut(3, second)
	x.wantRefusal(x.send(changes), kvpb.Reason_REASON_HISTORY_GONE, "no longer has all changes")
}

func TestARangeDeletionIsInADeltaKeyByKeyOrEndsTheChain(t *testing.T) {
	x := newDeltaRig(t)
	deleteFrom := func(start string) {
		x.must(&kvpb.Request{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Start: []byte(start), Limit: 100}}})
	}
	for i := range 100 { // their names exceed the history
		x.must(putCall(fmt.Sprintf("a%01000d", i), "1"))
	}
	x.must(putCall("b", "1"))
	x.must(putCall("c", "1"))
	first, _ := x.heldCut(1, nil)
	deleteFrom("b")
	second, changes := x.heldCut(2, first)
	if got := x.must(changes); pinned(got) != "b= c=" || !got.GetPinPage().Records[0].Deleted {
		t.Errorf("the changes are %v", got)
	}
	deleteFrom("a")
	x.must(putCall("b", "2"))
	x.pass(5 * time.Second)
	_, changes = x.heldCut(3, second)
	x.wantRefusal(x.send(changes), kvpb.Reason_REASON_HISTORY_GONE, "no longer has all changes")
}

func TestAPositionThatAPinHasNotReachedIsGone(t *testing.T) {
	x := newDeltaRig(t)
	at, _ := x.heldCut(1, nil)
	for i, ahead := range []*kvpb.FeedPosition{{Generation: at.Generation + 1, Version: at.Version}, {Generation: at.Generation, Version: at.Version + 1}} {
		_, changes := x.heldCut(uint64(2+i), ahead)
		x.wantRefusal(x.send(changes), kvpb.Reason_REASON_HISTORY_GONE, "rolled back")
	}
}
