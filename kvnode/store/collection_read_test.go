package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

const reasonInvalid = kvpb.Reason_REASON_INVALID_ARGUMENT

func encodeOp(code collection.Code, args ...string) []byte {
	op := collection.Op{Code: code}
	for _, arg := range args {
		op.Args = append(op.Args, []byte(arg))
	}
	return collection.AppendOp(nil, &op)
}

func opCall(key string, code collection.Code, args ...string) *kvpb.Request {
	if code.Writes() {
		return write.OpWrite([]byte(key), encodeOp(code, args...), 0)
	}
	return write.OpRead([]byte(key), encodeOp(code, args...))
}

// fillCall sets the fields 0 to n-1 of a hash. A node holds about ten of them.
func fillCall(key string, n int, value string) *kvpb.Request {
	var args []string
	for i := range n {
		args = append(args, fmt.Sprint(i), strings.Repeat(value, 64))
	}
	return opCall(key, collection.HSet, args...)
}

func deleteCall(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key)}}}
}

func fetchNodesCall(key string, number uint64, op []byte, maxBytes uint32) *kvpb.Request {
	fetch := &kvpb.FetchNodesRequest{Key: []byte(key), Number: number, Op: op, MaxBytes: maxBytes}
	return &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: fetch}}
}

func replyIn(t testing.TB, r *kvpb.Response) collection.Value {
	t.Helper()
	reply, d := write.ReplyOf(r)
	if d != nil {
		t.Fatal(d)
	}
	return reply.Decode()
}

// letters returns the first bytes of the values in a reply of HVALS, each once, and their number.
func letters(v collection.Value) string {
	found := ""
	for _, item := range v.Items {
		if letter := string(item.Bytes[:1]); !strings.Contains(found, letter) {
			found += letter
		}
	}
	return fmt.Sprint(found, len(v.Items))
}

func TestAnOpThatReadsTakesNoLogEntry(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("small", 3, "a"))
	written := x.must(fillCall("large", 1000, "b")).GetGeneric().Version
	applied := x.handle().appliedIndex.Load()
	for key, want := range map[string]string{"small": "a3", "large": "b1000", "absent": "0"} {
		if got := letters(replyIn(t, x.must(opCall(key, collection.HVals)))); got != want {
			t.Errorf("%s has %s, want %s", key, got, want)
		}
	}
	if got := x.must(opCall("large", collection.HLen)).GetGet(); got.Version != written || got.Type != kvpb.ValueType_VALUE_TYPE_HASH {
		t.Errorf("got %v after version %d", got, written)
	}
	if now := x.handle().appliedIndex.Load(); now != applied {
		t.Errorf("the reads took %d entries", now-applied)
	}
}

func TestALongOpLetsTheGetsOfItsBatchPass(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 1000, "a"))
	long, get := x.submit(opCall("h", collection.HVals)), x.submit(getCall("k"))
	for x.driver.Work(0) {
	}
	x.driver.Read()
	if long.Response != nil || get.Response == nil {
		t.Fatalf("after one batch the op is answered: %t, and the get: %t", long.Response != nil, get.Response != nil)
	}
	x.settle()
	if got := letters(replyIn(t, long.Response)); got != "a1000" {
		t.Errorf("got %s", got)
	}
}

// overtakenView lets writes in between the gets of a reader.
type overtakenView struct {
	engine.View
	afterNode func()
}

func (v overtakenView) GetMany(engineKeys [][]byte, found func(int, []byte, bool)) error {
	err := v.View.GetMany(engineKeys, found)
	if keys.Nodes.Has(engineKeys[0]) {
		v.afterNode()
	}
	return err
}

// overtake applies one of the calls after each node that a reader gets.
func (x *txnRig) overtake(calls ...*kvpb.Request) {
	h := x.handle()
	h.view = overtakenView{h.view, func() {
		if len(calls) == 0 {
			return
		}
		x.submit(calls[0])
		calls = calls[1:]
		for x.driver.Work(0) || x.driver.Apply(0) {
		}
		x.driver.Tick() // it starts a Reclaim
		for x.driver.Work(0) || x.driver.Apply(0) {
		}
	}}
}

func TestAReadThatWritesOvertakeSeesOneVersion(t *testing.T) {
	for want, writes := range map[string][]*kvpb.Request{
		"b100": {fillCall("h", 100, "b")},
		"c100": {fillCall("h", 100, "b"), fillCall("h", 100, "c")}, // the third run has an iterator
		"0":    {deleteCall("h")},
	} {
		x := newTxnRig(t)
		x.must(fillCall("h", 100, "a"))
		x.overtake(writes...)
		if got := letters(replyIn(t, x.must(opCall("h", collection.HVals)))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestAMissingNodeIsAFaultOfThatReadAlone(t *testing.T) {
	x := newTxnRig(t)
	id := x.must(fillCall("h", 100, "a")).GetGeneric().Version
	number := x.must(fetchNodesCall("h", 0, encodeOp(collection.HVals), 0)).GetFetchNodes().Nodes[0].Number
	b, node := x.engine().NewBatch(), keys.NodeKey(partition.Of([]byte("h")), id, number)
	defer b.Release()
	b.Delete(x.handle().view.Space(), node[:])
	if err := x.engine().Commit(b, false); err != nil {
		t.Fatal(err)
	}
	if d := x.send(opCall("h", collection.HVals)).GetError(); d.GetKind() != kvpb.Kind_KIND_FAULT {
		t.Errorf("got %v", d)
	}
	x.must(opCall("h", collection.HLen))
}

func TestReadsOfACollectionWaitForItsLock(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	a := x.attempt(1)
	x.must(prepareCall(a, &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(fillCall("h", 100, "b"))}}))
	read, fetch := x.waits(opCall("h", collection.HVals)), x.waits(fetchNodesCall("h", 0, nil, 0))
	x.must(finishCall(a, true))
	if got := letters(replyIn(t, read.Response)); got != "b100" || fetch.GetFetchNodes().GetHead().GetVersion() != read.GetGet().Version {
		t.Errorf("the op got %s, and the fetch %v", got, fetch.Response)
	}
}

func TestAnOpOnAnExpiredCollectionFindsNothing(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	expire := &kvpb.ExpireRequest{Key: []byte("h"), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 10}}}
	x.must(&kvpb.Request{Call: &kvpb.Request_Expire{Expire: expire}})
	applied := x.handle().appliedIndex.Load()
	x.nowMs += 20
	got := x.must(opCall("h", collection.HVals))
	if got.GetGet().Found || letters(replyIn(t, got)) != "0" || x.handle().appliedIndex.Load() == applied {
		t.Errorf("got %v, which needs the time of expiry in the log", got)
	}
}

func TestAPinKeepsACollectionThatIsReclaimed(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	index := x.cut(7)
	x.must(deleteCall("h"))
	x.pass(time.Second)
	pinGet := func(op []byte) *kvpb.Request {
		get := &kvpb.GetRequest{Key: []byte("h"), Op: op}
		return &kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: &kvpb.PinGetRequest{Cut: 7, Index: index, Get: get}}}
	}
	if got := letters(replyIn(t, x.must(pinGet(encodeOp(collection.HVals))))); got != "a100" || stored(t, x.handle().view, keys.Nodes) != 0 {
		t.Errorf("the pin has %s", got)
	}
	x.wantRefusal(x.send(pinGet(nil)), reasonInvalid, "holds a collection")
	x.wantRefusal(x.send(pinGet(encodeOp(collection.HDel, "1"))), reasonInvalid, "no op")
}

func TestAFetchReturnsRepliesWithTheStampsOfTheirHeads(t *testing.T) {
	x := newTxnRig(t)
	x.must(putCall("s", "text"))
	version := x.must(fillCall("h", 100, "a")).GetGeneric().Version
	call := fetchCall("s", "h", "h", "h", "s")
	call.GetFetch().Ops = [][]byte{nil, encodeOp(collection.HLen), nil, encodeOp(collection.HVals), encodeOp(collection.HLen)}
	call.GetFetch().MaxBytes = 1000
	got := x.must(call).GetFetch()
	r := got.Records
	if string(r[0].Value) != "text" || collection.Reply(r[1].Value).Decode().Int != 100 || got.Stamps[1] != version {
		t.Errorf("got %v", got)
	}
	if r[2].Type != kvpb.ValueType_VALUE_TYPE_HASH || r[2].Value != nil || r[2].Length != 0 {
		t.Errorf("without an op: %v", r[2])
	}
	if r[3].Value != nil || r[3].Length < 6400 {
		t.Errorf("beyond the room: %d bytes of %d", len(r[3].Value), r[3].Length)
	}
	if text := collection.Reply(r[4].Value).Decode().Bytes; string(text) != collection.WrongTypeText {
		t.Errorf("on a string: %q", text)
	}
}

func TestFetchNodesContinuesAtTheNodeThatTheRouterLacks(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 1000, "a"))
	scan := encodeOp(collection.HVals)
	all := x.must(fetchNodesCall("h", 0, scan, 0)).GetFetchNodes()
	if all.Head.Level != uint32(level.Oldest) || all.Head.NowMs != x.nowMs || len(all.Head.Value) == 0 || len(all.Nodes) < 50 {
		t.Fatalf("got %d nodes and the head %v", len(all.Nodes), all.Head)
	}
	rest := x.must(fetchNodesCall("h", all.Nodes[40].Number, scan, 4000)).GetFetchNodes().Nodes
	if len(rest) < 3 || len(rest) > 20 || rest[0].Number != all.Nodes[40].Number || rest[1].Number != all.Nodes[41].Number {
		t.Errorf("got %d nodes from %d on", len(rest), rest[0].Number)
	}
	for _, op := range [][]byte{nil, encodeOp(collection.HLen)} { // neither reads the node
		if one := x.must(fetchNodesCall("h", all.Nodes[7].Number, op, 0)).GetFetchNodes().Nodes; len(one) != 1 || string(one[0].Data) != string(all.Nodes[7].Data) {
			t.Errorf("got %d nodes", len(one))
		}
	}
	if gone := x.must(fetchNodesCall("h", 1<<30, nil, 0)).GetFetchNodes(); len(gone.Nodes) != 0 || gone.Head.Version != all.Head.Version {
		t.Errorf("a node of another version: %v", gone)
	}
	path := x.must(fetchNodesCall("h", 0, encodeOp(collection.HSet, "1", "b"), 0)).GetFetchNodes()
	if len(path.Nodes) == 0 || x.must(opCall("h", collection.HLen)).GetGet().Version != all.Head.Version {
		t.Errorf("an op that writes got %d nodes, or had an effect", len(path.Nodes))
	}
}

func TestFetchedNodesBelongToTheirHead(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	x.overtake(fillCall("h", 100, "b"))
	got := x.must(fetchNodesCall("h", 0, encodeOp(collection.HVals), 0)).GetFetchNodes()
	if want := x.must(fetchNodesCall("h", 0, encodeOp(collection.HVals), 0)).GetFetchNodes(); got.String() != want.String() {
		t.Errorf("the head of version %d came with other nodes than those of version %d", got.Head.Version, want.Head.Version)
	}
}

func TestNoGetOrScanShowsACollectionAsAString(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 3, "a"))
	index := x.cut(7)
	for _, call := range []*kvpb.Request{getCall("h"), pageCall("", ""), pinPageCall(7, index)} {
		if d := x.wantRefusal(x.send(call), reasonInvalid, "holds a"); !d.WrongType {
			t.Errorf("%v: got %v", call, d)
		}
	}
	for _, get := range []*kvpb.GetRequest{{OmitValue: true}, {WithTypes: true}} {
		get.Key = []byte("h")
		got := x.must(&kvpb.Request{Call: &kvpb.Request_Get{Get: get}}).GetGet()
		if !got.Found || got.Type != kvpb.ValueType_VALUE_TYPE_HASH || got.Value != nil || got.Length != 0 {
			t.Errorf("%v: got %v", get, got)
		}
	}
	for _, page := range []*kvpb.ScanPageRequest{{KeysOnly: true}, {WithTypes: true}} {
		got := x.must(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: page}}).GetScanPage().Records
		if len(got) != 1 || got[0].Type != kvpb.ValueType_VALUE_TYPE_HASH || got[0].Value != nil {
			t.Errorf("%v: got %v", page, got)
		}
	}
}

func TestAReplyIsNotBuiltOnlyToTellItsLength(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("h", 100, "a"))
	call := opCall("h", collection.HVals)
	call.LongestValue = 1000
	if got := letters(replyIn(t, x.must(call))); got != "a100" {
		t.Errorf("got %s", got)
	}
}

func TestReadsOfCollectionsAreValidated(t *testing.T) {
	x := newTxnRig(t)
	x.wantRefusal(x.send(write.OpRead([]byte("h"), encodeOp(collection.HSet, "a", "b"))), reasonInvalid, "writes")
	x.wantRefusal(x.send(write.OpRead([]byte("h"), []byte{255, 255})), reasonInvalid, "not valid")
	x.wantRefusal(x.send(fetchNodesCall("", 1, nil, 0)), reasonInvalid, "key")
}
