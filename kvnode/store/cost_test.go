package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func TestAResponseReportsTheWorkBeyondASmallRequestAndTheBytesCreated(t *testing.T) {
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
	keysOnly := pageCall("p", "q")
	keysOnly.GetScanPage().KeysOnly = true
	deletion := &kvpb.Request{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Start: []byte("k"), End: []byte("l"), Limit: 1000}}}
	for _, c := range []struct {
		name             string
		call             *kvpb.Request
		workKiB, created uint32 // the work is at least this, and at most twice as much
	}{
		{"a small put", putCall("p", "v"), 0, 0},
		{"a small get", getCall("p"), 0, 0},
		{"a large put", putCall("p", string(make([]byte, 4<<20))), 400, 0},
		{"a large get", getCall("p"), 256, 0},
		{"a list of its key", keysOnly, 64, 0},
		{"a search", search(), 600, 0},
		{"two searches in a transaction", &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, 1200, 0},
		{"a search in a script", &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: fetch}}, 300, 0},
		{"a long read", opCall("h", collection.HKeys), 350, 0},
		{"a string that is padded", setRange(), 200, 4_000_000},
		{"a batch", batchOfPuts("k", 1000, 0), 250, 0},
		{"a scan", pageCall("k", "l"), 64, 0},
		{"a range deletion", deletion, 250, 0},
	} {
		got := x.must(c.call)
		if kib := got.Work >> 10; kib < c.workKiB || kib > 2*c.workKiB || got.CreatedBytes != c.created {
			t.Errorf("%s: %d KiB of work, and %d bytes created", c.name, kib, got.CreatedBytes)
		}
	}
}

func batchOfPuts(prefix string, n int, ttlMs uint64) *kvpb.Request {
	batch := &kvpb.BatchWriteRequest{}
	for i := range n {
		put := putCall(fmt.Sprint(prefix, i), "v")
		if ttlMs > 0 {
			put = putFor(fmt.Sprint(prefix, i), "v", ttlMs)
		}
		batch.Writes = append(batch.Writes, write.ToBatch(put))
	}
	return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}
}

func TestAnOpOnOneElementOfALargeCollectionCostsLittle(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 5000, "a"))
	for _, call := range []*kvpb.Request{opCall("h", collection.HSet, "f", "v"), opCall("h", collection.HGet, "f")} {
		if got := work.Units(x.must(call).Work); got > 4*work.Request {
			t.Errorf("%v costs %.1f further request units", call, got.Requests())
		}
	}
}
