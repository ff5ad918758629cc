package store

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func TestALastPieceHasNoReservationWhileItWaitsForALock(t *testing.T) {
	for _, memoryIsFree := range []bool{true, false} {
		x := newRigForOps(t, collection.List)
		holder := x.prepare(1, "k")
		last := slices.Collect(write.Pieces(&kvpb.LargeTxnRequest{Txn: puts("k")}, 1, uint64(x.replies.maxLarge)))[0]
		last.Session = sessionFor(x.attempt(2), 9)
		commit := x.waits(last)
		if read := x.flood(1, write.OpRead([]byte("c"), wholeList))[0]; read.GetGet() == nil {
			t.Fatalf("a large read got %v", read.Response)
		}
		if memoryIsFree {
			x.readResponses()
		}
		x.must(finishCall(holder, false))
		if commit.Response == nil || !x.must(getCall("k")).GetGet().Found || len(x.handle().txns.held) > 0 {
			t.Errorf("the commit got %v, and holds %v", commit.Response, x.handle().txns.held)
		}
		x.readResponses()
		x.wantNoRoomInUse()
	}
}
