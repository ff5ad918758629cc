package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/write"
)

// expireFirstField lets the field 0 of a hash expire after a second.
func expireFirstField(key string) *kvpb.Request {
	op := collection.Op{Code: collection.HExpire, Ints: []int64{1000}, Args: [][]byte{[]byte("0")}}
	return write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0)
}

func newExpiringFieldsRig(t *testing.T) *txnRig {
	x := newTxnRig(t)
	for key, fields := range map[string]int{"h": 100, "one": 1} {
		x.must(fillCall(key, fields, "a"))
		x.must(expireFirstField(key))
	}
	return x
}

// C29. The clock moves without a tick, so the leader has not reaped yet.
func TestAReadReapsTheExpiredFieldsThatItMeets(t *testing.T) {
	for name, seesThem := range map[string]func(*txnRig) bool{
		"op":  func(x *txnRig) bool { return replyIn(t, x.must(opCall("h", collection.HLen))).Int != 99 },
		"get": func(x *txnRig) bool { return x.must(getCall("one")).GetGet().Found },
		"fetch": func(x *txnRig) bool {
			fetch := &kvpb.FetchRequest{Keys: [][]byte{[]byte("one")}}
			return x.must(&kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}}).GetFetch().Records[0].Found
		},
		"scan": func(x *txnRig) bool {
			page := &kvpb.ScanPageRequest{KeysOnly: true}
			return len(x.must(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: page}}).GetScanPage().Records) != 1
		},
	} {
		x := newExpiringFieldsRig(t)
		x.nowMs += 1000
		if seesThem(x) {
			t.Errorf("the %s sees an expired field", name)
		}
	}
}

func TestExpiredFieldsAreReapedWithoutAClient(t *testing.T) {
	x := newExpiringFieldsRig(t)
	before := x.handle().version.Load()
	x.pass(3 * time.Second)
	if h := x.handle(); h.version.Load() != before+2 || h.nextDue.Load() != fsm.NoneDue {
		t.Errorf("%d writes, and the next expiry is at %d", h.version.Load()-before, h.nextDue.Load())
	}
}
