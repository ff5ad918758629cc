package fsmtest

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func (c *cluster) run(key string, op collection.Op) collection.Value {
	c.t.Helper()
	reply, d := write.ReplyOf(c.storeOf(key).Do(opRequest(key, op)))
	if d != nil {
		c.t.Fatalf("%v on %s: %v", op.Code, key, d)
	}
	return reply.Decode()
}

func drawCollectionOp(t *rapid.T) *kvpb.TxnOp {
	key, n := drawKey(t), rapid.Int64Range(1, 30).Draw(t, "n")
	switch rapid.IntRange(0, 9).Draw(t, "op") {
	case 0:
		return drawOp(t)
	case 1:
		return write.ToTxn(getRequest(&kvpb.GetRequest{Key: key, WithHead: n%3 == 0, WithTypes: n%3 == 1}))
	case 2, 3:
		return write.ToTxn(opRequest(string(key), collection.Op{Code: collection.LRange, Ints: []int64{n - 1, n + 3}}))
	case 4:
		return write.ToTxn(opRequest(string(key), pop(n)))
	case 5:
		return write.ToTxn(opRequest(string(key), trim(n, -1)))
	case 6:
		return write.ToTxn(opRequest(string(key), collection.Op{Code: collection.LSet, Ints: []int64{n}, Args: [][]byte{key}}))
	}
	return write.ToTxn(opRequest(string(key), push(int(n), 300)))
}

// C21: a part has at its finish the replies that its prepare has reported.
func TestOpsOverShardsEqualTheSameInOneShard(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		one, many := newCluster(t, 1), newCluster(t, rapid.SampledFrom([]int{2, 4}).Draw(t, "shards"))
		for sequence := range uint64(6) {
			ops := append(rapid.SliceOfN(rapid.Custom(drawCollectionOp), 1, 5).Draw(t, "ops"), write.ToTxn(opRequest(string(drawKey(t)), push(1, 1))))
			r := one.largeTxn(rapid.Bool().Draw(t, "quiet"), ops...)
			r.Session, r.GetLargeTxn().Txn.NonAtomic = one.session(sequence+1), rapid.Bool().Draw(t, "non-atomic")
			want := one.do(r)
			expectSame(t, "the first response", many.do(r), want)
			if len(many.stores) < 4 && rapid.IntRange(0, 3).Draw(t, "splits") == 3 {
				many.splitAll()
			}
			one.nowMs += rapid.Uint64Range(0, 3).Draw(t, "passes")
			many.nowMs = one.nowMs
			expectSame(t, "a retry", many.do(r), want)
		}
		for _, key := range testKeys {
			expectSame(t, key, many.storeOf(key).Do(opRequest(key, everything)), one.storeOf(key).Do(opRequest(key, everything)))
		}
		for _, s := range many.stores {
			if err := s.Check(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// X42. The home stores the index of the failed write among its own operations, and a split gives the first to another shard.
func TestTheRetryOfAQuietTransactionNamesTheSameWriteAfterASplit(t *testing.T) {
	c := newCluster(t, 2)
	home, beside, elsewhere := testKeys[0], testKeys[1], testKeys[2]
	c.run(beside, push(1, 1))
	increment := write.Write{Op: command.Increment, Key: []byte(beside), Number: 1}
	r := c.largeTxn(true, putOp(elsewhere, ""), write.ToTxn(increment.Request()), putOp(home, ""))
	first := c.do(r)
	if got := first.GetLargeTxn().GetTxn(); got.GetFailedOp() != 1 || got.GetRefusal() == nil {
		t.Fatalf("the first response is %v", first)
	}
	c.splitAll()
	expectSame(t, "the retry", c.do(r), first)
}

// C21.
func TestALockOnAKeyCoversItsElements(t *testing.T) {
	c := newCluster(t, 4)
	home, written, read := testKeys[0], testKeys[1], testKeys[2]
	c.run(written, push(100, 200))
	a := c.prepare(c.largeTxn(false, putOp(home, ""), write.ToTxn(opRequest(written, pop(1))), write.ToTxn(opRequest(read, everything))))
	for _, try := range []struct {
		key    string
		op     collection.Op
		locked bool
	}{{written, pop(1), true}, {written, everything, true}, {read, push(1, 1), true}, {read, everything, false}} {
		if d := c.storeOf(try.key).Do(opRequest(try.key, try.op)).GetError(); (d.GetLock() != nil) != try.locked {
			t.Errorf("%v on %s: %v", try.op.Code, try.key, d)
		}
	}
	a.finish(a.decide())
	if got := c.run(written, everything).Len; got != 99 {
		t.Errorf("%d elements are left", got)
	}
}

// C12.
func TestAPopIsKeptForItsRetryOrRefused(t *testing.T) {
	first, last := testKeys[0], testKeys[3]
	take := func(key string, count int64) *kvpb.Request { return opRequest(key, pop(count)) }
	put := write.Write{Op: command.Put, Key: []byte(first)}
	for name, build := range map[string]func(count int64) *kvpb.Request{
		"alone": func(n int64) *kvpb.Request { return take(last, n) },
		"in a batch": func(n int64) *kvpb.Request {
			batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(take(last, n/2)), write.ToBatch(take(last, n/2))}}
			return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}
		},
		"in one shard":     func(n int64) *kvpb.Request { return txnRequest(take(last, n)) },
		"at the home":      func(n int64) *kvpb.Request { return txnRequest(take(first, n), opRequest(last, trim(0, -1))) },
		"in another part":  func(n int64) *kvpb.Request { return txnRequest(put.Request(), take(last, n)) },
		"in both together": func(n int64) *kvpb.Request { return txnRequest(take(first, n/2), take(last, n/2)) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			c.run(first, push(100, 1000))
			c.run(last, push(100, 1000))
			send := func(sequence uint64, count int64) *kvpb.Response {
				r := build(count)
				r.Session = c.session(sequence)
				if r.GetTxn() == nil {
					return c.storeOf(last).Do(r)
				}
				return c.do(r)
			}
			if got := send(1, 70); !got.GetError().GetResultNotKept() || c.run(first, everything).Len+c.run(last, everything).Len != 200 {
				t.Fatalf("a pop of 70 kB: %.200v", got)
			}
			small := send(2, 60)
			if small.GetError() != nil {
				t.Fatal(small)
			}
			expectSame(t, "the retry of a pop of 60 kB", send(2, 60), small)
			left := c.run(last, everything).Len
			if got := send(1, 70); !got.GetError().GetResultNotKept() || c.run(last, everything).Len != left {
				t.Errorf("a duplicate of the refused pop, which would now fit: %.200v", got)
			}
		})
	}
}

// C12, X16.
func TestAQuietTransactionPopsAnyAmount(t *testing.T) {
	for _, shards := range []int{1, 2} {
		c := newCluster(t, shards)
		c.run(testKeys[3], push(100, 1000))
		r := c.largeTxn(true, putOp(testKeys[0], ""), write.ToTxn(opRequest(testKeys[3], pop(90))))
		for range 2 { // the second is a retry
			if got := c.do(r); !got.GetLargeTxn().GetTxn().GetApplied() || c.run(testKeys[3], everything).Len != 10 {
				t.Errorf("%d shards: %v", shards, got)
			}
		}
	}
}

// C12. The read has one result for a commit, and another for a rollback.
func TestAReadAfterAWriteCountsOnceTowardsTheStoredOutcome(t *testing.T) {
	home, other := testKeys[0], testKeys[3]
	old, next := string(make([]byte, 40_000)), string(make([]byte, 40_001))
	for _, fails := range []bool{false, true} {
		c := newCluster(t, 2)
		c.do(c.largeTxn(false, putOp(other, old)))
		want := next
		if fails {
			c.do(c.largeTxn(false, putOp(home, "no list")))
			want = old
		}
		r := c.largeTxn(false, write.ToTxn(opRequest(home, push(1, 1))), putOp(other, next), getOp(other))
		r.Session = c.session(100)
		for _, retry := range []bool{false, true} {
			response := c.do(r)
			got := response.GetLargeTxn().GetTxn()
			if len(got.GetAnswers()) != 3 || got.Applied == fails {
				t.Fatalf("fails %v, retry %v: %.200v", fails, retry, response)
			}
			if read := got.Answers[2]; string(read.GetGet().GetValue()) != want && (!fails || !retry || read.GetError() == nil) {
				t.Errorf("fails %v, retry %v: the read has %d bytes", fails, retry, len(read.GetGet().GetValue()))
			}
		}
	}
}
