package transact_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

// scanned returns a transaction that depends on the records which a prefix has now.
func (w *world) scanned(prefix string, ops ...*kvpb.TxnOp) *kvpb.TxnRequest {
	r := &kvpb.RangeCondition{Prefix: []byte(prefix)}
	for _, s := range w.shards {
		for _, record := range s.Scan(&kvpb.ScanRequest{Prefix: r.Prefix}) {
			r.Records = append(r.Records, &kvpb.KeyVersion{Key: record.Key, Version: record.Version})
		}
	}
	return &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: r}}, ThenOps: ops}
}

func (w *world) commit(txn *kvpb.TxnRequest) *router { return w.begin(txn, transact.Options{}).run() }

func TestARangeOfAllShardsHoldsUntilAnyOfThemChangesIt(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *world)
		holds  bool
	}{
		"nothing":            {func(*world) {}, true},
		"a key outside":      {func(w *world) { w.commit(then(add("other", 1))) }, true},
		"a split":            {func(w *world) { w.split(w.b) }, true},
		"a key at the home":  {func(w *world) { w.commit(then(add(w.a, 1))) }, false},
		"a key elsewhere":    {func(w *world) { w.commit(then(add(w.c, 1))) }, false},
		"a new version":      {func(w *world) { w.commit(then(add(w.b, 0))) }, false},
		"a key that is gone": {func(w *world) { w.commit(then(remove(w.b))) }, false},
	} {
		for _, writes := range []bool{true, false} {
			w := newWorld(t)
			w.commit(then(add(w.b, 1)))
			txn := w.scanned("key")
			if writes {
				txn.ThenOps = append(txn.ThenOps, add("{"+w.a+"}", 1))
			}
			c.change(w)
			if r := w.commit(txn); r.txn().Succeeded != c.holds || r.result.Shards != len(w.shards) {
				t.Errorf("after %s: %+v", name, r.result)
			}
			w.expect()
		}
	}
}

func TestEachOfManyRangesIsComparedInEveryShard(t *testing.T) {
	for ranges, wide := range map[int]bool{150: false, command.MaxRanges: true} {
		w := newWorld(t)
		prefix := func(i int) string { return fmt.Sprintf("file/%04d/", i) }
		scanAll := func() *kvpb.TxnRequest {
			txn := &kvpb.TxnRequest{Quiet: true, ThenOps: []*kvpb.TxnOp{add(w.a, 1)}}
			for i := range ranges {
				txn.Compare = append(txn.Compare, w.scanned(prefix(i)).Compare...)
			}
			return txn
		}
		w.commit(then(add(prefix(0)+"a", 1), add(prefix(0)+"b", 1), add(prefix(70)+"a", 1)))
		txn := scanAll()
		r := w.begin(txn, transact.Options{})
		if id := command.TxnID(r.pending[0].Request.GetTxnPrepare().Attempt.Id); id.IsWide() != wide || !r.run().txn().Succeeded {
			t.Errorf("%d ranges: the attempt %v ends with %v", ranges, id, r.result)
		}
		w.commit(then(add(prefix(ranges-1)+"new", 1)))
		if w.commit(txn).txn().Succeeded {
			t.Errorf("the last of %d ranges holds with a new key", ranges)
		}
		w.expect(w.a, "1")
	}
}

func TestARangeWithinATagNeedsOneShard(t *testing.T) {
	w := newWorld(t)
	txn := w.scanned("{a}", add("{a}seat", 1))
	if r := w.commit(txn); !r.txn().Succeeded || !slices.Equal(r.sent, []string{"large_txn"}) {
		t.Errorf("%v after %v", r.txn(), r.sent)
	}
	if r := w.commit(txn); r.txn().Succeeded {
		t.Error("the seat is taken twice")
	}
	if r := w.commit(w.scanned("{"+w.b+"}", add(w.a, 1))); !r.txn().Succeeded || r.result.Shards != 2 {
		t.Errorf("%+v", r.result)
	}
}

func TestOfTwoRivalsForAnEmptyRangeOneWins(t *testing.T) {
	w := newWorld(t)
	first, second := w.begin(w.scanned("key", add(w.a, 1)), transact.Options{}), w.begin(w.scanned("key", add(w.b, 1)), transact.Options{})
	first.deliver("txn_prepare", "txn_prepare", "txn_prepare")
	second.deliver("txn_prepare", "txn_prepare", "txn_prepare")
	first.deliver("txn_decide")
	if got := second.deliver("txn_decide"); first.result != nil && got.result != nil {
		t.Fatalf("both have decided: %v, %v", first.txn(), got.txn())
	}
	first.deliver("txn_finish", "txn_finish", "txn_finish")
	if won := second.run().txn().Succeeded; won == first.run().txn().Succeeded {
		t.Errorf("both have succeeded, or neither: %v", won)
	}
}

func TestAnAbandonedPartWithoutAKeyIsFinishedInItsShard(t *testing.T) {
	w := newWorld(t)
	w.begin(w.scanned("key", add(w.a, 1)), transact.Options{}).deliver("txn_prepare", "txn_prepare", "txn_prepare")
	for _, s := range w.shards[1:] {
		w.drive(w.coordinator.Adopt(w.listed(keyIn(s.hashes)))).run()
	}
	w.expect(w.a, "")
}

func TestTheRivalsOfARangePauseLongerAfterALongAttempt(t *testing.T) {
	w := newWorld(t)
	w.begin(then(add(w.a, 1), add(w.b, 1)), transact.Options{}).deliver("txn_prepare")
	r := w.begin(w.scanned("key"), transact.Options{})
	began := r.pending[0].Request.GetTxnPrepare().Part.BeganUs
	w.now = w.now.Add(20 * time.Millisecond)
	r.deliver("txn_prepare", "txn_prepare", "txn_prepare", "txn_finish", "txn_finish")
	if pause := r.wakeAt.Sub(w.now); pause < 20*time.Millisecond {
		t.Fatalf("it pauses for %v", pause)
	}
	w.now = r.wakeAt
	if r.next(); began == 0 || r.pending[0].Request.GetTxnPrepare().Part.BeganUs != began {
		t.Errorf("the second attempt has not the age of the first, %d", began)
	}
}

func TestAQuietTransactionAnswersItsGetsAndSaysWhyItWasRolledBack(t *testing.T) {
	for _, writes := range []int{1, 2 * command.MaxBatch} {
		for _, at := range []string{"one shard", "the home", "another shard"} {
			w := newWorld(t)
			other, text := "{"+w.a+"}", w.a
			switch at {
			case "the home":
				other = "{" + w.b + "}"
			case "another shard":
				text = w.b
			}
			w.shardOf(text).Put(text, "text")
			txn := &kvpb.TxnRequest{Quiet: true, ThenOps: []*kvpb.TxnOp{get(text)}}
			for i := range writes {
				txn.ThenOps = append(txn.ThenOps, add(fmt.Sprint(other, i), 1))
			}
			if got := w.commit(txn).txn(); !got.Applied || len(got.Answers) != 1 || got.Refusal != nil {
				t.Errorf("%d writes, %s: %v", writes, at, got)
			}
			txn.ThenOps = append(txn.ThenOps, add(text, 1))
			call := transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_Txn{Txn: txn}}}
			for range 2 { // the second is the client's retry
				got := w.beginCall(call).run().txn()
				if got.Applied || int(got.FailedOp) != writes+1 || len(got.Answers) != 1 || got.Refusal.GetReason() != kvpb.Reason_REASON_NOT_AN_INTEGER {
					t.Errorf("%d writes, %s: %v", writes, at, got)
				}
			}
			w.expect(other+"0", "1")
		}
	}
}

func TestWhichRangesAClientMayCompare(t *testing.T) {
	const invalid, tooLarge = kvpb.Reason_REASON_INVALID_ARGUMENT, kvpb.Reason_REASON_TOO_LARGE
	of := func(n int, prefix string, keys ...string) []*kvpb.Compare {
		r := &kvpb.RangeCondition{Prefix: []byte(prefix)}
		for _, key := range keys {
			r.Records = append(r.Records, &kvpb.KeyVersion{Key: []byte(key), Version: 1})
		}
		return slices.Repeat([]*kvpb.Compare{{Range: r}}, n)
	}
	many := make([]string, command.MaxTxnKeys+1)
	for i := range many {
		many[i] = fmt.Sprint("k", i)
	}
	for name, c := range map[string]struct {
		txn  *kvpb.TxnRequest
		want kvpb.Reason
	}{
		"the most ranges":            {&kvpb.TxnRequest{Quiet: true, Compare: of(4096, "k")}, 0},
		"the most records":           {&kvpb.TxnRequest{Quiet: true, Compare: of(1, "k", many[1:]...)}, 0},
		"too many ranges":            {&kvpb.TxnRequest{Quiet: true, Compare: of(4097, "{a}")}, tooLarge},
		"too many records":           {&kvpb.TxnRequest{Quiet: true, Compare: of(1, "k", many...)}, tooLarge},
		"too many without quiet":     {&kvpb.TxnRequest{Compare: of(1, "k", many[:1024]...)}, tooLarge},
		"an else branch":             {&kvpb.TxnRequest{Compare: of(1, "k"), ElseOps: []*kvpb.TxnOp{get("k")}}, invalid},
		"a record twice":             {&kvpb.TxnRequest{Compare: of(1, "k", "k1", "k2", "k1")}, invalid},
		"a record outside":           {&kvpb.TxnRequest{Compare: of(1, "k", "l")}, invalid},
		"quiet writes failing alone": {&kvpb.TxnRequest{Quiet: true, NonAtomic: true, Compare: of(1, "k")}, invalid},
	} {
		if d := request.Check(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: c.txn}}); d.GetReason() != c.want {
			t.Errorf("%s: %v", name, d)
		}
	}
}
