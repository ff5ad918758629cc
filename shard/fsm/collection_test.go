package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// Package fsmtest has most tests of collections, because it has the checker of spaces. These need a
// machine's batches, its history or a split.

func listHarness(t *testing.T) *harness {
	h := splitHarness(t)
	h.machine.state.Level = past.Collections
	return h
}

func listOp(key string, code collection.Code, ints ...int64) command.Command {
	return command.Command{Kind: command.Collection, Key: []byte(key), Value: collection.AppendOp(nil, &collection.Op{Code: code, Ints: ints})}
}

func pushOf(key string, elements, size int) command.Command {
	op := collection.Op{Code: collection.RPush, Args: slices.Repeat([][]byte{make([]byte, size)}, elements)}
	return command.Command{Kind: command.Collection, Key: []byte(key), Value: collection.AppendOp(nil, &op)}
}

// writeCounter counts the writes of each engine key.
type writeCounter struct {
	engine.Batch
	writes map[string]int
}

func (b writeCounter) Put(s engine.Space, key, value []byte) {
	b.writes[string(key)]++
	b.Batch.Put(s, key, value)
}

// C6.
func TestABatchWritesEachNodeAndHeadOnce(t *testing.T) {
	h := listHarness(t)
	var versions []uint64
	for range 100 {
		versions = append(versions, h.applyAlone(pushOf("k", 1, 200)).Version)
	}
	h.applyAlone(command.Command{Kind: command.Delete, Key: []byte("k")})
	var written []uint64
	for _, version := range h.machine.Written() {
		written = append(written, version)
	}
	if !slices.Equal(written, append(versions, 0)) {
		t.Errorf("the machine says that it has written the versions %v", written)
	}
	h.applyAlone(pushOf("k", 1, 200))
	h.applyAlone(pushOf("k", 1, 200))
	counter := writeCounter{h.batch, map[string]int{}}
	h.must(h.machine.Flush(counter))
	for key, n := range counter.writes {
		if n > 1 {
			t.Errorf("%q is written %d times", key, n)
		}
	}
	if len(counter.writes) < 20 {
		t.Errorf("only %d records are written", len(counter.writes))
	}
}

// C9.
func TestPutsAreBlindUntilAShardHasHadANode(t *testing.T) {
	h := listHarness(t)
	blind := func(h *harness) bool {
		h.must(h.machine.Load())
		return records{h.machine}.AllowsBlindWrites([]byte("a"))
	}
	h.applyAlone(pushOf("small", 3, 10))
	h.applyAlone(txnOf(nil, []command.Command{pushOf("large", 100, 200), incrementOf("small")}, nil))
	if h.restart(); !blind(h) {
		t.Error("a small collection or a rollback has ended blind puts")
	}
	h.applyAlone(pushOf("large", 100, 200))
	if blind(h) {
		t.Error("puts are blind in the batch of the first node")
	}
	if h.restart(); blind(h) || blind(h.child()) {
		t.Error("puts are blind after a restart or in a child")
	}
}

// C11.
func TestVisitedNodesCountWhetherOrNotTheBatchHoldsThem(t *testing.T) {
	const size = 2 << 20
	var element collection.Builder
	element.Bulk(make([]byte, size))
	visit := listOp("k", collection.LIndex, 0)
	visit.Number = int64(element.Reply().Checksum()) // so that nothing is returned
	// A visit counts its node and its reply. The replies alone stay within the limit.
	const visits = command.MaxOutput/(2*size) + 1
	for _, committed := range []bool{true, false} {
		h := listHarness(t)
		h.applyAlone(pushOf("k", 1, size))
		if committed {
			h.commit()
		}
		if out := h.applyAlone(txnOf(nil, slices.Repeat([]command.Command{visit}, visits), nil)); out.Refusal != effect.TxnTooLarge {
			t.Errorf("committed %v: a transaction over the limit has the refusal %d", committed, out.Refusal)
		}
	}
}

// C12.
func TestAPopWaitsForAnEntryThatCanKeepItsOutcome(t *testing.T) {
	const pops, size = 80, 60_000
	h := listHarness(t)
	h.applyAlone(pushOf("k", pops, size))
	var all []command.Command
	for i := range pops {
		all = append(all, inSession(listOp("k", collection.LPop), uint64(i+1)))
	}
	first := h.do(all...)
	if first[0].Outcome.Refusal != 0 || first[pops-1].Outcome.Refusal != effect.EntryBudgetExceeded {
		t.Fatalf("the refusals are %d to %d", first[0].Outcome.Refusal, first[pops-1].Outcome.Refusal)
	}
	for i, retry := range h.do(all...) {
		if got := collection.Reply(retry.Outcome.Reply).Decode(); len(got.Bytes) != size {
			t.Fatalf("the retry of pop %d returns %d bytes, with the refusal %d", i, len(got.Bytes), retry.Outcome.Refusal)
		}
	}
}

// C21.
func TestEachOpThatChangesSomethingIsOneChangeWithoutElements(t *testing.T) {
	h, k := listHarness(t), []byte("k")
	h.applyAlone(command.Command{Kind: command.FeedSet, Number: 1})
	before := h.machine.state.Version()
	h.do(
		pushOf("k", 100, 200), listOp("k", collection.LTrim, 0, -1), listOp("k", collection.LTrim, 0, 0),
		command.Command{Kind: command.Expire, Key: k, Expiry: command.Expiry{Lifetime: command.Until, Ms: 5000}},
		Reclaim([]keys.TreeKey{keys.GarbageKey(before+2, 0, before+1)}), listOp("k", collection.LPop), pushOf("k", 1, 1), plainPut("k"),
	)
	h.commit()
	op := uint8(command.Collection)
	want := []keys.Change{
		{Key: k, Cause: op, Type: collection.List, Op: collection.RPush},
		{Key: k, Cause: op, Type: collection.List, Op: collection.LTrim},
		{Key: k, Cause: uint8(command.Expire), Type: collection.List, Expiry: 5000, ExpiryGiven: true},
		{Key: k, Cause: op, Type: collection.List, Op: collection.LPop, Deleted: true},
		{Key: k, Cause: op, Type: collection.List, Op: collection.RPush},
		{Key: k, Cause: uint8(command.Put), Value: []byte("v"), Length: 1},
	}
	if got, err := h.changesAfter(*h.machine.TakeHistory(), before); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
}

// C21.
func TestNodesAndGarbageFollowTheirKeysThroughASplit(t *testing.T) {
	const lists = 8
	h := listHarness(t)
	fill := func() {
		for i := range lists {
			h.do(pushOf(fmt.Sprint(i), 100, 200), listOp(fmt.Sprint(i), collection.LTrim, -40, -1))
		}
	}
	fill()
	h.commit()
	children := h.copyChildren(func() {})
	own := h.viewOf(h.engine.CreateSpace())
	track, err := OpenTrack(own)
	h.must(err)
	h.applyAlone(Reclaim(h.garbage()[:lists/2]))
	fill()
	h.write(func(b engine.Batch) error { return track.Flush(h.machine, b) })
	h.machine.Committed()
	h.write(func(b engine.Batch) error { return track.Replay(b, own, middle, children, 1<<30) })

	inChildren := map[string]string{}
	for i, view := range children {
		maps.Copy(inChildren, h.hashed(view, i))
	}
	if got, want := len(inChildren), h.count(keys.Data)+h.count(keys.Nodes)+h.count(keys.Garbage); got != want {
		t.Fatalf("the children have %d records, and the parent %d", got, want)
	}
	for i := range lists {
		read := txnOf(nil, []command.Command{listOp(fmt.Sprint(i), collection.LRange, 0, -1)}, nil)
		child, _ := middle.childOf(keys.AppendData(nil, read.Writes[0].Key))
		if got := h.childOn(children[child]).applyAlone(read); collection.Reply(got.Writes[0].Reply).Decode().Len != 40 {
			t.Errorf("list %d in child %d: %.100q", i, child, got.Writes[0].Reply)
		}
	}
}

func (h *harness) keysUnder(prefix keys.Prefix) (found [][]byte) {
	it, err := h.view.Iterate(prefix.Bounds())
	h.must(err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		found = append(found, bytes.Clone(it.Key()))
	}
	return found
}

func (h *harness) count(prefix keys.Prefix) int { return len(h.keysUnder(prefix)) }

func (h *harness) garbage() (found []keys.TreeKey) {
	for _, key := range h.keysUnder(keys.Garbage) {
		found = append(found, keys.TreeKey(key))
	}
	return found
}
