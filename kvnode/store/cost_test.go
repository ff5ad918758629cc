package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func TestAResponseReportsTheWorkAndTheBytesBeyondItsRequest(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 5000, "a"))
	elements := make([]string, 50_000)
	for i := range elements {
		elements[i] = "job:1234"
	}
	x.must(opCall("l", collection.RPush, elements...))
	search := func() *kvpb.Request {
		op := collection.Op{Code: collection.LRem, Ints: []int64{0}, Args: [][]byte{[]byte("absent")}}
		return write.OpWrite([]byte("l"), collection.AppendOp(nil, &op), 0)
	}
	setRange := func() *kvpb.Request {
		return &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: &kvpb.SetRangeRequest{Key: []byte("s"), Offset: 4_000_000, Value: []byte("x")}}}
	}
	fetch := &kvpb.FetchNodesRequest{Key: []byte("l"), Op: search().GetGeneric().Value}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(search()), write.ToTxn(search())}}
	for _, c := range []struct {
		name             string
		call             *kvpb.Request
		workKiB, created uint32 // the work is at least this, and at most twice as much
	}{
		{"a small op", opCall("h", collection.HSet, "f", "v"), 0, 0},
		{"a large put", putCall("p", string(make([]byte, 4<<20))), 0, 0},
		{"a search", search(), 600, 0},
		{"two searches in a transaction", &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, 1200, 0},
		{"a search in a script", &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: fetch}}, 300, 0},
		{"a long read", opCall("h", collection.HKeys), 350, 0},
		{"a string that is padded", setRange(), 200, 4_000_000},
		{"an edit of one chunk", setRange(), 0, 0},
	} {
		got := x.must(c.call)
		if kib := got.Work >> 10; kib < c.workKiB || kib > 2*c.workKiB || got.CreatedBytes != c.created {
			t.Errorf("%s: %d KiB of work, and %d bytes created", c.name, kib, got.CreatedBytes)
		}
	}
}
