package store

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// newPrunedRig has the sorted set z with the members 3000 to 5999, whose stale names are pruned as soon as a reader has
// got one node.
func newPrunedRig(t *testing.T) (x *txnRig, head []byte, nameLeaf uint64) {
	x = newTxnRig(t)
	add := collection.Op{Code: collection.ZAdd}
	for i := range 6000 {
		add.Ints, add.Args = append(add.Ints, collection.FromFloat(float64(i))), append(add.Args, fmt.Append(nil, i))
	}
	for _, op := range []collection.Op{add, {Code: collection.ZRemRangeByRank, Ints: []int64{0, 2999}}} {
		x.must(write.OpWrite([]byte("z"), collection.AppendOp(nil, &op), 0))
	}
	path := x.must(fetchNodesCall("z", 0, encodeOp(collection.ZScore, "5000"), 0)).GetFetchNodes()
	h, ticks := x.handle(), 2*time.Second/x.config.TickEvery
	h.view = overtakenView{h.view, func() {
		for ; ticks > 0; ticks-- {
			x.nowMs += uint64(x.config.TickEvery.Milliseconds())
			x.driver.Tick()
			for x.driver.Work(0) || x.driver.Apply(0) {
			}
		}
	}}
	return x, path.Head.Value, path.Nodes[len(path.Nodes)-1].Number
}

// C36.
func TestAReadThatAPruneOvertakesStartsOver(t *testing.T) {
	x, head, _ := newPrunedRig(t)
	version := x.handle().version.Load()
	got := x.must(opCall("z", collection.ZMScore, "2999", "3000", "5999"))
	if v := replyIn(t, got).Items; v[0].Kind == v[1].Kind || v[1].Kind != v[2].Kind || got.GetGet().Version != version {
		t.Errorf("got %v at version %d, want version %d", v, got.GetGet().Version, version)
	}
	if bytes.Equal(x.must(fetchNodesCall("z", 0, nil, 0)).GetFetchNodes().Head.Value, head) {
		t.Error("the set was not pruned")
	}
}

// With the old head, the router would take the missing node for damage (C37).
func TestAFetchOfAPrunedNodeReturnsTheNewHead(t *testing.T) {
	x, head, nameLeaf := newPrunedRig(t)
	last := collection.AppendOp(nil, &collection.Op{Code: collection.ZRange, Ints: []int64{-1, -1}}) // no prune changes its nodes
	got := x.must(fetchNodesCall("z", nameLeaf, last, 0)).GetFetchNodes()
	if bytes.Equal(got.Head.Value, head) || collection.NextPrune(got.Head.Value) != 0 {
		t.Errorf("got the old head with %d nodes", len(got.Nodes))
	}
}
