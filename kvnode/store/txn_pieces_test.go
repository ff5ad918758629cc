package store

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

func TestALeaderRefusesTheFirstPieceOfACommitBeyondItsMemory(t *testing.T) {
	x := newTxnRig(t)
	piece := &kvpb.TxnPiece{Key: []byte("k"), MemoryBytes: 1 << 30}
	call := &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Piece: piece}}}
	if d := x.send(call).GetError(); d.GetReason() != kvpb.Reason_REASON_TOO_LARGE || !strings.Contains(d.Message, "--memory") {
		t.Errorf("got %v", d)
	}
}

// sendLongString puts a long string in pieces.
func (x *txnRig) sendLongString(key string, id uint64, condition *kvpb.Condition) *kvpb.TxnResponse {
	put := &kvpb.PutRequest{Key: []byte(key), Value: bytes.Repeat([]byte("v"), command.MaxValue+1), Condition: condition}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Put{Put: put}})}}
	var p *pendingCall
	for piece := range write.Pieces(&kvpb.LargeTxnRequest{Txn: txn}, id, 0) {
		for p = x.send(piece); p.Response == nil; { // The leader paces heavy writes.
			x.pass(x.config.TickEvery)
		}
		if p.GetError() != nil {
			x.t.Fatal(p.GetError())
		}
	}
	return p.GetLargeTxn().GetTxn()
}

func TestALongStringIsWrittenBelowTheLevelOfDrafts(t *testing.T) {
	x := newTxnRig(t)
	if got := x.sendLongString("k", 1, nil); !got.GetApplied() || x.handle().level.load() >= level.StringDrafts {
		t.Errorf("got %v at level %d", got, x.handle().level.load())
	}
}

func TestDiscardedDraftsAreReclaimedAlthoughTheyShareAVersion(t *testing.T) {
	x := newTxnRig(t)
	x.NoteClusterLevel(level.StringDrafts)
	x.pass(time.Second)
	names := []string{"a", "b"}
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(partition.Of([]byte(b)), partition.Of([]byte(a))) })
	for i, key := range names { // The second record of garbage sorts before the first.
		x.sendLongString(key, uint64(i), &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 1}})
		if stored(t, x.handle().view, keys.Nodes) == 0 {
			t.Fatalf("the failed put of %q has left no nodes", key)
		}
		x.pass(3 * time.Second)
		if n := stored(t, x.handle().view, keys.Nodes); n != 0 {
			t.Fatalf("%d nodes of %q are left", n, key)
		}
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
