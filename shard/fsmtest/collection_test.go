package fsmtest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// scene is a shard that is checked after every command.
type scene struct {
	*Shard
	t     rapid.TB
	nowMs uint64
	cache *fsm.Cache // of applyOpen
}

func newScene(t rapid.TB) *scene { return &scene{Shard: New(), t: t, nowMs: 1_000_000} }

func (s *scene) apply(c command.Command) effect.Outcome {
	s.t.Helper()
	out := s.Apply(c, s.nowMs)
	s.check()
	return out
}

func (s *scene) do(r *kvpb.Request) *kvpb.Response {
	s.t.Helper()
	response := s.Do(r, s.nowMs)
	s.check()
	return response
}

func (s *scene) check() {
	s.t.Helper()
	if err := s.Check(); err != nil {
		s.t.Fatal(err)
	}
}

// run sends an op as a router does, and returns its reply.
func (s *scene) run(key string, op collection.Op) collection.Value {
	s.t.Helper()
	reply, d := write.ReplyOf(s.do(opRequest(key, op)))
	if d != nil {
		s.t.Fatalf("%v on %s: %v", op.Code, key, d)
	}
	return reply.Decode()
}

func (s *scene) length(key string) int64 { return s.run(key, collection.Op{Code: collection.LLen}).Int }

// stored returns the records with a prefix.
func (s *Shard) stored(prefix keys.Prefix) (pairs []string) {
	it, _ := s.view.Iterate(prefix.Bounds())
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		pairs = append(pairs, string(it.Key())+"="+string(it.Value()))
	}
	return pairs
}

func opRequest(key string, op collection.Op) *kvpb.Request {
	if op.Code.Writes() {
		return write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0)
	}
	return write.OpRead([]byte(key), collection.AppendOp(nil, &op))
}

func opCommand(key string, op collection.Op) command.Command {
	return command.Command{Kind: command.Collection, Key: []byte(key), Value: collection.AppendOp(nil, &op)}
}

// push appends elements of a size to a list. Five of 200 bytes fill a leaf, and one above 256 is a node.
func push(elements, size int) collection.Op {
	op := collection.Op{Code: collection.RPush}
	for i := range elements {
		op.Args = append(op.Args, fmt.Appendf(nil, "%0*d", size, i))
	}
	return op
}

func pop(count int64) collection.Op {
	return collection.Op{Code: collection.LPop, Ints: []int64{count}}
}

func trim(from, to int64) collection.Op {
	return collection.Op{Code: collection.LTrim, Ints: []int64{from, to}}
}

var everything = collection.Op{Code: collection.LRange, Ints: []int64{0, -1}}

func expireIn(key string, ms uint64) command.Command {
	return command.Command{Kind: command.Expire, Key: []byte(key), Expiry: command.Expiry{Lifetime: command.For, Ms: ms}}
}

func txnRequest(ops ...*kvpb.Request) *kvpb.Request {
	txn := &kvpb.TxnRequest{}
	for _, op := range ops {
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(op))
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

func getRequest(get *kvpb.GetRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: get}}
}

// C6.
func TestTheHeadsVersionStandsForTheWholeCollection(t *testing.T) {
	s, k := newScene(t), []byte("k")
	s.run("k", push(100, 200))
	before := s.record(k)
	for _, op := range []collection.Op{trim(0, -1), pop(0), {Code: collection.LSet, Ints: []int64{500}, Args: [][]byte{k}}} {
		if out := s.apply(opCommand("k", op)); out.Version != before.Version || s.record(k).Version != before.Version {
			t.Errorf("%v changes nothing, and has the outcome %+v after version %d", op.Code, out, before.Version)
		}
	}
	out := s.apply(opCommand("k", collection.Op{Code: collection.LSet, Ints: []int64{50}, Args: [][]byte{bytes.Repeat(k, 200)}}))
	after := s.record(k)
	if !bytes.Equal(after.Value, before.Value) {
		t.Fatal("the test needs a change that leaves the head's body alone")
	}
	if after.Version != before.Version+1 || out.Version != after.Version || after.Collection != before.Version {
		t.Errorf("version %d and ID %d after version %d; the outcome says %d", after.Version, after.Collection, before.Version, out.Version)
	}
}

// C8, C9.
func TestWhateverReplacesAHeadMakesGarbageOfItsNodes(t *testing.T) {
	k := []byte("k")
	piece := collection.AppendPiece(nil, &collection.Piece{Type: collection.List, Last: true, Elements: []collection.Element{{k}}})
	for name, c := range map[string]struct {
		command.Command
		expired bool
	}{
		"a plain put":           {Command: command.Command{Kind: command.Put, Key: k}},
		"a deletion":            {Command: command.Command{Kind: command.Delete, Key: k}},
		"a range deletion":      {Command: command.Command{Kind: command.DeleteRange, Number: 10}},
		"an expiry in the past": {Command: command.Command{Kind: command.Expire, Key: k, Expiry: command.Expiry{Lifetime: command.Until, Ms: 1}}},
		"a trim to nothing":     {Command: opCommand("k", trim(1, 0))},
		"a load":                {Command: opCommand("k", collection.LoadOp(piece))},
		"a reap":                {command.Command{Kind: command.Reap, Key: k, Condition: command.Condition{Guard: command.IfVersion}}, true},
		"an op after expiry":    {opCommand("k", push(1, 1)), true},
		"a write after expiry":  {command.Command{Kind: command.Increment, Key: k}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			s.run("k", push(200, 200))
			if c.expired {
				c.Condition.Version = s.apply(expireIn("k", 5)).Version
				s.nowMs += 5
			}
			nodes := s.stored(keys.Nodes)
			if out := s.apply(c.Command); !out.Applied || !slices.Equal(s.stored(keys.Nodes), nodes) || len(s.stored(keys.Garbage)) != 1 {
				t.Fatalf("%+v: it must leave all %d nodes to one garbage record", out, len(nodes))
			}
			s.Reclaim()
			if left := s.stored(keys.Nodes); len(left) > 0 {
				t.Errorf("%d nodes are left", len(left))
			}
		})
	}
}

// C1: the old nodes have another ID.
func TestReclaimSparesANewCollectionUnderTheSameKey(t *testing.T) {
	s := newScene(t)
	s.run("k", push(200, 200))
	s.apply(command.Command{Kind: command.Delete, Key: []byte("k")})
	s.run("k", push(150, 200))
	s.Reclaim()
	if got := s.run("k", everything); got.Len != 150 {
		t.Errorf("the new list has %d elements", got.Len)
	}
}

// C8.
func TestReclaimWorksInBoundedStepsAndTakesNoVersion(t *testing.T) {
	s := newScene(t)
	for _, key := range []string{"a", "b"} {
		s.run(key, push(400, 300))
	}
	s.run("a", trim(399, -1))
	s.apply(command.Command{Kind: command.Delete, Key: []byte("b")})
	state, listed := s.machine.State(), s.garbage()
	if len(listed) != 2 || !s.machine.TakeGarbage() || s.machine.TakeGarbage() {
		t.Fatalf("there are %d garbage records, which the machine must report once", len(listed))
	}
	for left := len(listed); left > 0; left = len(s.garbage()) {
		s.nowMs++
		nodes := len(s.stored(keys.Nodes))
		out := s.apply(fsm.Reclaim(listed)) // also those that are done, as a new leader may
		if gone := nodes - len(s.stored(keys.Nodes)); gone != int(out.Deleted) || gone == 0 || gone > command.MaxReclaim {
			t.Fatalf("%d nodes are gone: %+v", gone, out)
		}
		if int(out.Length) != len(listed)-len(s.garbage()) {
			t.Fatalf("%d records are left: %+v", len(s.garbage()), out)
		}
		for _, key := range s.garbage() {
			value, _, _ := s.view.Get(key[:])
			if list, err := keys.ParseGarbage(value); err != nil || list.SinceMs != state.Time {
				t.Fatalf("garbage of time %d has become %+v: %v", state.Time, list, err)
			}
		}
	}
	if s.machine.State().Sequence != state.Sequence || s.length("a") != 1 {
		t.Errorf("the state is %+v after %+v", s.machine.State(), state)
	}
}

func TestReclaimIgnoresKeysThatAreNotOfGarbage(t *testing.T) {
	s := newScene(t)
	s.run("k", push(50, 200))
	nodes := s.stored(keys.Nodes)
	for _, named := range []string{nodes[0][:keys.TreeKeyBytes], "g", "dk"} {
		if out := s.apply(command.Command{Kind: command.Reclaim, Value: []byte(named)}); out.Deleted > 0 || !slices.Equal(s.stored(keys.Nodes), nodes) {
			t.Errorf("%q: %+v", named, out)
		}
	}
}

func TestAQueueOfOneLargeJobLeavesNoGarbage(t *testing.T) {
	s := newScene(t)
	s.run("k", push(1, 5000))
	if len(s.stored(keys.Nodes)) == 0 {
		t.Fatal("the job is no node")
	}
	s.run("k", pop(1))
	if left := len(s.stored(keys.Nodes)) + len(s.stored(keys.Garbage)) + len(s.stored(keys.Data)); left > 0 {
		t.Errorf("%d records are left", left)
	}
}

// C10.
func TestExpireKeepsTheElementsAndOpsKeepTheExpiry(t *testing.T) {
	s := newScene(t)
	s.run("k", push(100, 200))
	expiry := s.apply(expireIn("k", 50)).Expiry
	if out := s.apply(opCommand("k", push(1, 1))); out.Expiry != expiry || s.record([]byte("k")).Expiry != expiry {
		t.Errorf("after the expiry %d: %+v", expiry, out)
	}
	if s.Reclaim() > 0 || s.run("k", everything).Len != 101 {
		t.Error("the list has lost elements")
	}
	s.nowMs = expiry
	if out := s.apply(opCommand("k", push(1, 1))); out.Expiry != 0 || out.Existed || s.length("k") != 1 {
		t.Errorf("a push to the expired list: %+v", out)
	}
}

// C5.
func TestAnOpWithAnOlderTimeDoesNotReviveItsKey(t *testing.T) {
	s := newScene(t)
	s.run("k", push(3, 1))
	s.apply(expireIn("k", 5))
	read, late := everything, push(1, 1)
	read.Time, late.Time = s.nowMs, s.nowMs
	s.nowMs += 5
	if seen, length := s.run("k", read).Len, s.run("k", late).Int; seen != 0 || length != 1 {
		t.Errorf("a read sees %d elements, and a push makes %d", seen, length)
	}
}

// C6, T3.
func TestARollbackUndoesNodesAndGarbage(t *testing.T) {
	s := newScene(t)
	s.run("a", push(100, 200))
	s.run("b", push(100, 200))
	before := slices.Concat(s.stored(keys.Data), s.stored(keys.Nodes))
	failing := collection.Op{Code: collection.LSet, Ints: []int64{0}, Args: [][]byte{{1}}}
	remove := write.Write{Op: command.Delete, Key: []byte("b")}
	got := s.do(txnRequest(
		opRequest("a", push(50, 300)), opRequest("a", trim(60, -1)), remove.Request(), opRequest("a", everything), opRequest("b", failing),
	)).GetTxn()
	if after := slices.Concat(s.stored(keys.Data), s.stored(keys.Nodes), s.stored(keys.Garbage)); got.Applied || !slices.Equal(after, before) {
		t.Fatalf("%d records have become %d", len(before), len(after))
	}
	read, _ := write.ReplyOf(write.FromTxn(got.Answers[3]))
	why, _ := write.ReplyOf(write.FromTxn(got.Answers[4]))
	if read.Decode().Len != 100 || got.FailedOp != 4 || why.Decode().Kind != collection.KindError {
		t.Errorf("the read sees %d elements, and op %d fails with %q", read.Decode().Len, got.FailedOp, why)
	}
}

// C15.
func TestAnOpRunsOnlyIfItsReplyHasItsChecksum(t *testing.T) {
	s, k := newScene(t), []byte("k")
	s.run("k", push(2, 1))
	var seen collection.Builder
	seen.Bulk([]byte("0"))
	take := write.OpWrite(k, collection.AppendOp(nil, &collection.Op{Code: collection.LPop}), seen.Reply().Checksum())
	got := s.do(txnRequest(take, take)).GetTxn()
	if got.Applied || got.FailedOp != 1 || got.Answers[1].GetError() == nil || s.length("k") != 2 {
		t.Errorf("the second pop has another reply: %v", got)
	}
	got = s.do(txnRequest(take)).GetTxn()
	if reply, d := write.ReplyOf(write.FromTxn(got.Answers[0])); !got.Applied || len(reply) > 0 || d != nil || s.length("k") != 1 {
		t.Errorf("the first pop alone: %v", got)
	}
}

// C5.
func TestABadOpIsRefusedAndSparesItsEntry(t *testing.T) {
	s, k := newScene(t), []byte("k")
	writing := opCommand("k", push(1, 1))
	writing.Kind = command.CollectionRead
	out := s.apply(command.Command{Kind: command.Txn, Number: 5, Writes: []command.Command{
		{Kind: command.Collection, Key: k},
		{Kind: command.Collection, Key: k, Value: []byte{255, 0, 0, 0, 0, 0}},
		opCommand("k", collection.Op{Code: collection.RPush}),
		writing,
		opCommand("k", push(1, 1)),
	}})
	for i, got := range out.Writes[:4] {
		if got.Refusal != effect.InvalidOp {
			t.Errorf("op %d: %+v", i, got)
		}
	}
	if s.length("k") != 1 {
		t.Error("exactly the last op must take effect")
	}
}

func TestOpsNeedTheirLevel(t *testing.T) {
	s := NewStore(Options{Level: past.Transactions})
	for _, r := range []*kvpb.Request{opRequest("k", push(1, 1)), opRequest("k", everything), txnRequest(opRequest("k", everything))} {
		if got := s.Do(r); got.GetError().GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
			t.Errorf("%v: %v", r, got)
		}
	}
}

// C23.
func TestWhateverNeedsTheValueOfACollectionIsRefused(t *testing.T) {
	s, k := newScene(t), []byte("k")
	s.run("k", push(2, 1))
	head := s.record(k)
	ttl := &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 9}}
	isHead := &kvpb.Condition{Is: &kvpb.Condition_Value{Value: head.Value}}
	for _, w := range []write.Write{
		{Op: command.Increment},
		{Op: command.IncrementFloat, Value: []byte("1")},
		{Op: command.Append},
		{Op: command.SetRange},
		{Op: command.SetBit},
		{Op: command.Put, ReturnPrevious: true},
		{Op: command.Delete, ReturnPrevious: true},
		{Op: command.Expire, Expiry: ttl, ReturnPrevious: true},
		{Op: command.Put, Condition: isHead},
		{Op: command.Delete, Condition: isHead},
	} {
		w.Key = k
		if d := s.do(w.Request()).GetError(); !d.GetWrongType() || d.Reason != kvpb.Reason_REASON_INVALID_ARGUMENT || !d.IsOutcome() {
			t.Errorf("%+v: %v", w, d)
		}
	}
	compare := txnRequest()
	compare.GetTxn().Compare = []*kvpb.Compare{{Key: k, Condition: isHead}}
	if s.do(compare).GetTxn().Succeeded || s.record(k).Version != head.Version {
		t.Error("the head was taken for a value")
	}
	create := write.Write{Op: command.Put, Key: k, Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}
	for _, got := range []*kvpb.Response{s.do(create.Request()), write.FromTxn(s.do(txnRequest(create.Request())).GetTxn().Answers[0])} {
		if was := got.GetPut().GetPrevious(); was.GetVersion() != head.Version || len(was.Value) > 0 || was.Type != kvpb.ValueType_VALUE_TYPE_LIST {
			t.Errorf("a failed condition returns %v", got)
		}
	}
}

// C23.
func TestAGetShowsOfACollectionWhatItAsksFor(t *testing.T) {
	s, k := newScene(t), []byte("k")
	s.run("k", push(2, 1))
	if got := s.do(getRequest(&kvpb.GetRequest{Key: k})); !got.GetError().GetWrongType() {
		t.Errorf("a plain get: %v", got)
	}
	for get, want := range map[*kvpb.GetRequest][]byte{
		{Key: k, OmitValue: true}: nil, {Key: k, WithTypes: true}: nil, {Key: k, WithHead: true}: s.record(k).Value,
	} {
		got := s.do(getRequest(get)).GetGet()
		if !got.GetFound() || got.Type != kvpb.ValueType_VALUE_TYPE_LIST || !bytes.Equal(got.Value, want) || got.Length != uint64(len(want)) || got.IsReply {
			t.Errorf("%v: %v", get, got)
		}
	}
}

func TestAnOpOnAStringRepliesWithItsType(t *testing.T) {
	s := newScene(t)
	s.apply(command.Command{Kind: command.Put, Key: []byte("k")})
	for _, op := range []collection.Op{push(1, 1), everything} {
		if got := s.run("k", op); !strings.HasPrefix(string(got.Bytes), "WRONGTYPE") {
			t.Errorf("%v: %+v", op.Code, got)
		}
	}
	if got := s.do(opRequest("k", push(1, 1))).GetGeneric(); got.Applied || got.Number != int64(collection.WrongType) {
		t.Error(got)
	}
}

// C14.
func TestFetchNodesReturnsWhatAnOpReads(t *testing.T) {
	s := newScene(t)
	s.run("k", push(2000, 200))
	op := collection.Op{Code: collection.LIndex, Ints: []int64{1234}}
	children, _ := collection.Children(s.record([]byte("k")).Value)
	fetch := &kvpb.FetchNodesRequest{Key: []byte("k"), Number: children[0], Op: collection.AppendOp(nil, &op)}
	got := s.do(&kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: fetch}}).GetFetchNodes()
	result, err := collection.Run(&op, collection.Stored{Exists: true, Type: collection.List, Body: got.Head.Value, Nodes: fetched(got.Nodes)})
	if err != nil || !bytes.Equal(result.Reply.Decode().Bytes, s.run("k", op).Bytes) || len(got.Nodes) > 4 {
		t.Errorf("on %d nodes the op replies %q: %v", len(got.Nodes), result.Reply, err)
	}
	if _, err := fetched(got.Nodes).Node(children[0]); err != nil {
		t.Error(err)
	}
}

type fetched []*kvpb.CollectionNode

func (f fetched) Node(number uint64) ([]byte, error) {
	for _, node := range f {
		if node.Number == number {
			return node.Data, nil
		}
	}
	return nil, fmt.Errorf("node %d was not fetched", number)
}
