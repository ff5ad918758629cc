package store

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/write"
)

func longReadCall(op []byte) *kvpb.Request {
	long := collection.Op{Code: collection.LongRead, Ints: []int64{collection.MaxLargeReply}, Args: [][]byte{op}}
	return write.OpRead([]byte("c"), collection.AppendOp(nil, &long))
}

func TestALongReadShowsOneStateAndReleasesItsMemory(t *testing.T) {
	x := newRigForOps(t, collection.List)
	x.fill(collection.List)
	pop := collection.AppendOp(nil, &collection.Op{Code: collection.LPop})
	response := write.LongRead{
		Key: []byte("c"), Ops: [][]byte{wholeList}, MaxReplyBytes: collection.MaxLargeReply,
		Reserve: func(bytes int) *kvpb.ErrorDetail {
			if used := x.replies.used(); used < int64(bytes) {
				t.Errorf("a held reply of %d bytes reserves %d", bytes, used)
			}
			return nil
		},
		Send: func(r *kvpb.Request) *kvpb.Response {
			defer x.must(write.OpWrite([]byte("c"), pop, 0))
			return x.must(r)
		},
	}.Run()
	equal := func(v collection.Value, want []byte) bool { return bytes.Equal(v.Bytes, want) }
	if got := replyIn(t, response).Items; !slices.EqualFunc(got, slices.Repeat(elements(), 2), equal) {
		t.Errorf("safety violation: the reply has %d elements, or wrong ones", len(got))
	}
	x.wantNoRoomInUse()
}

func TestAHeldReplyIsOnlyForItsKeyAndExpires(t *testing.T) {
	x := newRigForOps(t, collection.List)
	first := collection.ParsePart(x.must(longReadCall(wholeList)).GetGet().Value)
	next := collection.AppendOp(nil, &collection.Op{Code: collection.NextPart, Ints: []int64{first.ID, 1}})
	holds := func(key string) bool {
		return collection.ParsePart(x.must(write.OpRead([]byte(key), next)).GetGet().Value).Total > 0
	}
	if holds("d") || !holds("c") {
		t.Error("the reply is not held for its key alone")
	}
	x.pass(heldReplyMs*time.Millisecond + time.Second)
	if holds("c") {
		t.Error("the reply is held for ever")
	}
	x.wantNoRoomInUse()
}

func TestLongReadsWaitForTheMemoryOfHeldReplies(t *testing.T) {
	x := newRigForOps(t, collection.List)
	x.flood(replyClients, longReadCall(wholeList))
	x.settle()
	if used := x.replies.used(); used > x.config.ReplyBytes || x.replies.waiters() == 0 {
		t.Errorf("replies hold %d bytes of %d, and %d wait", used, x.config.ReplyBytes, x.replies.waiters())
	}
	x.pass(heldReplyMs*time.Millisecond + time.Second)
	x.readResponses()
	x.wantNoRoomInUse()
}

// iteratedView reports the start of each long read.
type iteratedView struct {
	engine.View
	begins func()
}

func (v iteratedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	v.begins()
	return v.View.Iterate(lower, upper)
}

var searchInVain = collection.AppendOp(nil, &collection.Op{Code: collection.LLocate, Ints: []int64{0}, Args: [][]byte{[]byte("absent")}})

func TestALongReadThatOutlastsTheLeaseRunsOnce(t *testing.T) {
	now, runs := shard.Instant(1), 0
	x := newTxnRig(t, func(c *Config) { c.Leases, c.Boottime = true, func() shard.Instant { return now } })
	x.must(opCall("c", collection.RPush, "a"))
	x.must(getCall("k")) // its round starts the lease
	x.handle().view = iteratedView{x.handle().view, func() {
		runs++
		now += shard.Instant(time.Minute)
	}}
	if x.must(longReadCall(searchInVain)); runs != 1 {
		t.Errorf("the read ran %d times", runs)
	}
}
