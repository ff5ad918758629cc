package store

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

func TestALeaderRefusesTheFirstPieceOfACommitBeyondItsMemory(t *testing.T) {
	x := newTxnRig(t)
	piece := &kvpb.TxnPiece{Key: []byte("k"), MemoryBytes: 1 << 30}
	call := &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Piece: piece}}}
	if d := x.send(call).GetError(); d.GetReason() != kvpb.Reason_REASON_TOO_LARGE || !strings.Contains(d.Message, "--memory") {
		t.Errorf("got %v", d)
	}
}

func TestFetchNodesReturnsSubtreesWithinItsBound(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 1000, "a"))
	all := x.must(fetchNodesCall("h", 0, encodeOp(collection.HVals), 0)).GetFetchNodes()
	fetch := func(maxBytes uint32) int {
		call := fetchNodesCall("h", 0, nil, maxBytes)
		call.GetFetchNodes().Subtrees, _ = collection.Children(all.Head.Value)
		return nodeBytes(x.must(call).GetFetchNodes().Nodes)
	}
	if whole, some := fetch(0), fetch(4000); whole != nodeBytes(all.Nodes) || some < 4000 || some > 6000 {
		t.Errorf("got %d of %d bytes, and %d of 4000", whole, nodeBytes(all.Nodes), some)
	}
	x.must(deleteCall("h"))
	x.must(fillCall("h", 1, "b"))
	if got := fetch(0); got != 0 {
		t.Errorf("got %d bytes of a replaced collection", got)
	}
}
