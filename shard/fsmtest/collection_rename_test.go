package fsmtest

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

func renameFrom(key string) collection.Op {
	return collection.Op{Code: collection.Rename, Args: [][]byte{[]byte(key)}}
}

// twin returns another key of the same hash.
func twin(key string) string { return "{" + key + "}twin" }

// C28.
func TestARenameMovesOnlyTheHead(t *testing.T) {
	s := newScene(t)
	s.run("a", push(500, 200))
	s.apply(expireIn("a", 1000))
	nodes := s.stored(keys.Nodes)
	s.run(twin("a"), renameFrom("a"))
	if !slices.Equal(s.stored(keys.Nodes), nodes) || len(s.stored(keys.Garbage)) > 0 || s.length("a") != 0 || s.length(twin("a")) != 500 {
		t.Fatalf("the keys have %d and %d elements, or the nodes have changed", s.length("a"), s.length(twin("a")))
	}
	s.run("a", push(50, 200))
	s.run("a", renameFrom(twin("a")))
	if got := s.run("a", everything).Len; got != 500 || len(s.stored(keys.Garbage)) != 1 {
		t.Errorf("a rename over a list leaves %d elements and %d garbage records", got, len(s.stored(keys.Garbage)))
	}
	s.nowMs += 1001
	if got := s.run(twin("a"), renameFrom("a")); string(got.Bytes) != "ERR no such key" {
		t.Errorf("the rename of an expired key replies %q", got.Bytes)
	}
}

func TestARenameNeedsAWholeCollectionUnderAnotherKeyOfItsHash(t *testing.T) {
	s := newScene(t)
	s.run("a", push(50, 200))
	for _, keys := range [][2]string{{"a", "a"}, {"a", "b"}, {"", "a"}} {
		if out := s.apply(opCommand(keys[1], renameFrom(keys[0]))); out.Refusal != effect.InvalidOp {
			t.Errorf("%q: %+v", keys, out)
		}
	}
	first := collection.Piece{Type: collection.List, Elements: []collection.Element{{[]byte("x")}}}
	s.run(twin("a"), collection.LoadOp(collection.AppendPiece(nil, &first)))
	if got := s.run("a", renameFrom(twin("a"))); string(got.Bytes) != collection.LoadingText || s.length("a") != 50 {
		t.Errorf("the rename of a key that is being loaded replies %q", got.Bytes)
	}
}

func TestAShardBelowTheLevelOfRenamesRefusesThem(t *testing.T) {
	s := NewStore(Options{Level: past.Renames - 1})
	s.mustDo(opRequest("a", push(50, 200)))
	if d := s.Do(txnRequest(opRequest(twin("a"), renameFrom("a")))).GetError(); d.GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
		t.Errorf("got %v", d)
	}
}

func TestARenameLocksItsSource(t *testing.T) {
	c := newCluster(t, 4)
	source := testKeys[1]
	c.run(source, push(100, 200))
	a := c.prepare(c.largeTxn(false, putOp(testKeys[0], ""), write.ToTxn(opRequest(twin(source), renameFrom(source)))))
	for key, op := range map[string]collection.Op{source: pop(1), twin(source) + "2": renameFrom(source)} {
		if d := c.storeOf(key).Do(opRequest(key, op)).GetError(); d.GetLock() == nil {
			t.Errorf("%v on %s: %v", op.Code, key, d)
		}
	}
	a.finish(a.decide())
	if got := c.run(twin(source), everything).Len; got != 100 {
		t.Errorf("%d elements have moved", got)
	}
}

func TestRenamesOverShardsAndSplitsEqualTheSameInOneShard(t *testing.T) {
	all := []string{testKeys[0], twin(testKeys[0]), testKeys[3], twin(testKeys[3])}
	draw := rapid.Custom(func(t *rapid.T) *kvpb.TxnOp {
		i := rapid.IntRange(0, len(all)-1).Draw(t, "key")
		ops := []collection.Op{renameFrom(all[i^1]), push(20, 200), push(3, 300), pop(7), everything}
		return write.ToTxn(opRequest(all[i], rapid.SampledFrom(ops).Draw(t, "op")))
	})
	rapid.Check(t, func(t *rapid.T) {
		one, many := newCluster(t, 1), newCluster(t, 2)
		for sequence := range uint64(5) {
			r := one.largeTxn(false, append(rapid.SliceOfN(draw, 1, 6).Draw(t, "ops"), write.ToTxn(opRequest(all[0], push(1, 1))))...)
			r.Session, r.GetLargeTxn().Txn.NonAtomic = one.session(sequence+1), rapid.Bool().Draw(t, "non-atomic")
			got, want := many.do(r), one.do(r)
			// Over shards, the replies of reads count for the limit of an outcome too (C12). A read after a write counts
			// twice, because its part also reports what it would return after a rollback.
			if got.GetError().GetResultNotKept() && want.SizeVT() >= command.MaxOthersBytes*2/5 {
				return
			}
			expectSame(t, "the response", got, want)
			if len(many.stores) < 4 && rapid.Bool().Draw(t, "splits") {
				many.splitAll()
			}
		}
		for _, key := range all {
			expectSame(t, key, many.storeOf(key).Do(opRequest(key, everything)), one.storeOf(key).Do(opRequest(key, everything)))
		}
		for _, s := range many.stores {
			if err := s.Check(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// An edit that began before the rename would make a backup patch the elements of the key's former list (B10).
func TestADeltaHasNoEditAcrossARename(t *testing.T) {
	s := NewStore(Options{})
	s.mustDo(opRequest("a", push(500, 200)))
	s.mustDo(opRequest(twin("a"), push(300, 200)))
	first := s.heldCut(1)
	s.mustDo(opRequest(twin("a"), pop(1)))
	renamed := write.ResultOf(s.mustDo(opRequest(twin("a"), renameFrom("a")))).Version
	s.mustDo(opRequest(twin("a"), pop(1)))
	spans, err := delta.Spans(first, s.heldCut(2))
	if err != nil {
		t.Fatal(err)
	}
	page := s.pins[2].changed(spans[0].Next).GetPinPage()
	if len(page.Records) != 2 || !page.Records[0].Deleted || page.Records[1].Deleted || len(page.Edits) != 1 || page.Edits[0].FromVersion != renamed {
		t.Errorf("after a rename at version %d, the page is %v", renamed, page)
	}
}

// The other properties compare shards with shards, which share the code of a rename.
func TestRenamesKeepTheElementsThatAModelHas(t *testing.T) {
	type list struct {
		elements []string
		expiry   uint64
	}
	all := []string{"a", twin("a"), twin("a") + "2"}
	rapid.Check(t, func(t *rapid.T) {
		s, model := newScene(t), map[string]list{}
		for step := range 12 {
			order := rapid.Permutation(all).Draw(t, "keys")
			key, other := order[0], order[1]
			l, exists := model[key]
			switch action := rapid.SampledFrom([]string{"push", "push", "rename", "rename", "expire", "wait"}).Draw(t, "action"); {
			case action == "push":
				op := push(8, 250+step) // from 257 bytes each is a node
				s.run(key, op)
				for _, element := range op.Args {
					l.elements = append(l.elements, string(element))
				}
				model[key] = l
			case action == "rename":
				s.run(other, renameFrom(key))
				if exists {
					model[other] = l
					delete(model, key)
				}
			case action == "expire" && exists:
				s.apply(expireIn(key, 15))
				model[key] = list{l.elements, s.nowMs + 15}
			default:
				s.nowMs += 10
				maps.DeleteFunc(model, func(_ string, l list) bool { return l.expiry != 0 && l.expiry < s.nowMs })
				s.Reclaim()
			}
		}
		for _, key := range all {
			var got []string
			for _, item := range s.run(key, everything).Items {
				got = append(got, string(item.Bytes))
			}
			if want := model[key].elements; !slices.Equal(got, want) {
				t.Fatalf("%s has %d elements, and %d in the model, or others", key, len(got), len(want))
			}
		}
	})
}
