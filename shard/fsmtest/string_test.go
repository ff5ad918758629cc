package fsmtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

const stringsNamespace = "{__ns:s__}"

func stringKey(rng *rand.Rand) []byte { return fmt.Append(nil, stringsNamespace, "0:", rng.IntN(3)) }

// drawStringWrite draws a write whose condition holds about half the time.
func drawStringWrite(rng *rand.Rand, s *Store) *kvpb.Request {
	digits, ttl := fmt.Append(nil, rng.Int64()>>rng.IntN(60)), &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 1 + rng.Uint64N(40)}}
	w := []write.Write{
		{Op: command.Put, Value: digits},
		{Op: command.Delete},
		{Op: command.Expire, Expiry: ttl},
		{Op: command.Increment, Number: 1},
		{Op: command.IncrementFloat, Value: []byte("1")},
		{Op: command.Append, Value: digits[:rng.IntN(len(digits))]},
		{Op: command.SetRange, Number: rng.Int64N(1 << rng.IntN(10)), Value: digits[:rng.IntN(len(digits))]},
		{Op: command.SetBit, Number: rng.Int64N(200), Value: fmt.Append(nil, rng.IntN(2))},
	}[rng.IntN(8)]
	w.Key, w.ReturnPrevious = stringKey(rng), rng.IntN(3) == 0
	if rng.IntN(3) == 0 {
		w.Condition = drawValueCondition(rng, s, w.Key)
	}
	return w.Request()
}

func drawValueCondition(rng *rand.Rand, s *Store, key []byte) *kvpb.Condition {
	value := bytes.Clone(s.Get(string(key)).Value)
	if len(value) > 0 {
		value[rng.IntN(len(value))] += byte(rng.IntN(2))
	}
	return &kvpb.Condition{Is: &kvpb.Condition_Value{Value: value}}
}

func drawStringTxn(rng *rand.Rand, s *Store) *kvpb.Request {
	key := stringKey(rng)
	txn := &kvpb.TxnRequest{NonAtomic: rng.IntN(2) == 0, Compare: []*kvpb.Compare{{Key: key, Condition: drawValueCondition(rng, s, key)}}}
	for range 3 {
		get := &kvpb.GetRequest{Key: stringKey(rng), OmitValue: rng.IntN(2) == 0, WithHead: rng.IntN(2) == 0}
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(drawStringWrite(rng, s)), &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: get}})
	}
	txn.ElseOps = txn.ThenOps[2:]
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

// traces returns what a watch, a delta, a quota and an eviction see of the writes since a cut.
func (s *Store) traces(t *testing.T, since []*kvpb.CutPosition) (all string) {
	spans, err := delta.Spans(since, s.heldCut(2))
	if err != nil {
		t.Fatal(err)
	}
	all += fmt.Sprintln(s.pins[2].changed(spans[0].Next).GetPinPage().Records)
	for page := (keys.Page{Bytes: s.feedPage(&kvpb.FeedPageRequest{After: &kvpb.FeedPosition{}}, 1).GetFeedPage().Changes}); len(page.Bytes) > 0; {
		var c keys.Change
		if err := page.Next(&c); err != nil {
			t.Fatal(err)
		}
		c.Value = nil   // with normal thresholds, the history has no value that is large enough for chunks
		c.Remaining = 0 // a level without chunks marks no commits
		all += fmt.Sprintln(page.Version, c)
	}
	s.shard.machine.VisitCache([]byte(stringsNamespace), nil, nil, func(k *fsm.CachedKey) bool {
		all += fmt.Sprintln(string(k.Key), k.Bytes)
		return true
	})
	return all + fmt.Sprint(s.shard.machine.SizeOf([]byte(stringsNamespace)))
}

func TestAShardWithChunksLooksLikeOneWithout(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	chunked := 0
	for seed := range uint64(20) {
		rng, now := rand.New(rand.NewPCG(seed, 0)), time.Unix(1e9, 0)
		clock := func() time.Time { return now }
		with, without := NewStore(Options{Now: clock}), NewStore(Options{Now: clock, Level: past.Large - 1})
		since := with.heldCut(1)
		without.heldCut(1)
		for step := range 150 {
			now = now.Add(time.Millisecond)
			r := []func(*rand.Rand, *Store) *kvpb.Request{drawStringWrite, drawStringTxn}[step%2](rng, without)
			if got, want := with.Do(r), without.Do(r); !proto.Equal(got, want) {
				t.Fatalf("seed %d: %v\ngot  %v\nwant %v", seed, r, got, want)
			}
			if step%10 == 0 {
				with.Reclaim()
			}
			if err := with.Check(); err != nil {
				t.Fatalf("seed %d: %v: %v", seed, r, err)
			}
			if key := stringKey(rng); without.shard.record(key).IsChunked() {
				t.Fatal("a string has chunks below their feature level")
			} else if with.shard.record(key).IsChunked() {
				chunked++
			}
		}
		if got, want := with.traces(t, since), without.traces(t, since); got != want {
			t.Fatalf("seed %d: got\n%s\nwant\n%s", seed, got, want)
		}
	}
	if chunked < 500 {
		t.Errorf("only %d steps have met chunks", chunked)
	}
}

// copyCountingView counts the bytes that a state machine copies out of the engine.
type copyCountingView struct {
	engine.View
	bytes *int
}

func (v copyCountingView) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := v.View.Get(key)
	*v.bytes += len(value)
	return value, ok, err
}

func TestASmallWriteToALargeStringTouchesOneChunk(t *testing.T) {
	s, read, key := New(), 0, []byte("{t}b")
	s.machine = fsm.NewMachine(s.id, 0, copyCountingView{s.view, &read}, s.machine.State(), fsm.Configuration{})
	byOp := func(key []byte, op collection.Op) command.Command {
		return command.Command{Kind: command.Collection, Key: key, Value: collection.AppendOp(nil, &op)}
	}
	expire := command.Command{Kind: command.Expire, Key: key, Expiry: command.Expiry{Lifetime: command.For, Ms: 1000}}
	putIfAbsent := command.Command{Kind: command.Put, Key: key, Condition: command.Condition{Guard: command.IfAbsent, OmitValue: true}}
	s.Apply(command.Command{Kind: command.Put, Key: key, Value: make([]byte, 2e6)}, 1)
	if out := s.Apply(putIfAbsent, 1); read > 100 || out.Applied || s.record(key).IsChunked() {
		t.Errorf("a failing put has copied %d bytes of a string that was only put", read)
	}
	s.Apply(expire, 1)
	if got := keys.AppendRecord(nil, *s.record(key)); fmt.Sprintf("%x %x %x", got[:1], got[9:14], got[22:]) != "04 e907e80740 000180897a" {
		t.Errorf("the format of a head has changed: %x", got)
	}
	for i, c := range []command.Command{
		expire, putIfAbsent,
		{Kind: command.SetBit, Key: key, Number: 8e6, Value: []byte("1")},
		{Kind: command.SetRange, Key: key, Number: 1e6, Value: []byte("abc")},
		{Kind: command.Append, Key: key, Value: []byte("abc")},
		byOp(key, collection.BitFieldOp([]collection.BitField{{Verb: collection.FieldIncrBy, Width: 16, Offset: 4e6, Operand: 1}})),
		byOp([]byte("{t}c"), collection.Op{Code: collection.Rename, Args: [][]byte{key}}),
	} {
		before := s.record(key).Version
		read = 0
		out := s.Apply(c, 1)
		head := s.record(c.Key)
		written := len(head.Value)
		it, _ := s.view.Iterate(keys.Nodes.Bounds())
		for ok := it.First(); ok; ok = it.Next() {
			if version, data, _ := keys.ParseNode(it.Value()); version > before {
				written += len(data)
			}
		}
		it.Close()
		if out.Applied == c.Condition.OmitValue || max(read, written, out.BytesReturned()) > collection.ChunkBytes+100 {
			t.Errorf("write %d (applied: %t) reads %d, writes %d and returns %d bytes", i, out.Applied, read, written, out.BytesReturned())
		}
	}
}
