package transact_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

func values(got *kvpb.TxnResponse) (all []string) {
	for _, a := range got.Answers {
		all = append(all, string(a.GetGet().GetValue()))
	}
	return all
}

func TestAReadTakesNoMoreFetchesThanItNeeds(t *testing.T) {
	w := newWorld(t)
	w.beginTransfer().run()
	unchanged := &kvpb.TxnRequest{}
	for _, key := range []string{w.a, w.b} {
		version := &kvpb.Condition_Version{Version: w.shardOf(key).Get(key).Version}
		unchanged.Compare = append(unchanged.Compare, &kvpb.Compare{Key: []byte(key), Condition: &kvpb.Condition{Is: version}})
	}
	for _, c := range []struct {
		name     string
		txn      *kvpb.TxnRequest
		validate bool
		fetches  int
	}{
		{"one shard", then(get(w.a), get("{"+w.a+"}")), false, 1},
		{"two shards", then(get(w.a), get(w.b), get(w.a)), false, 4},
		{"versions", unchanged, false, 4},
		{"versions that were read before", unchanged, true, 2},
		{"a failed comparison", &kvpb.TxnRequest{Compare: []*kvpb.Compare{ifValue(w.a, "x"), ifValue(w.b, "1")}}, false, 2},
	} {
		r := w.begin(c.txn, transact.Options{Validate: c.validate}).run()
		if r.txn(); !slices.Equal(r.sent, slices.Repeat([]string{fetch}, c.fetches)) {
			t.Errorf("%s: %v", c.name, r.sent)
		}
	}
}

// X23.
func TestOnlyAFetchThatAnotherChecksIsUnconfirmed(t *testing.T) {
	w := newWorld(t)
	for _, c := range []struct {
		name        string
		txn         *kvpb.TxnRequest
		unconfirmed []bool
	}{
		{"one shard", then(get(w.a), get("{"+w.a+"}")), []bool{false}},
		{"two shards", then(get(w.a), get(w.b)), []bool{true, true, false, false}},
		{"a failed comparison", &kvpb.TxnRequest{Compare: []*kvpb.Compare{ifValue(w.a, "x"), ifValue(w.b, "1")}}, []bool{false, false}},
	} {
		var got []bool
		w.begin(c.txn, transact.Options{}).runWith(func(s *transact.Step) *kvpb.Response {
			got = append(got, s.Request.GetFetch().Unconfirmed)
			return w.execute(s)
		})
		if !slices.Equal(got, c.unconfirmed) {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestAReadNoticesAKeyThatCameAndWent(t *testing.T) {
	w := newWorld(t)
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{}).deliver(fetch) // a is absent
	w.begin(then(add(w.a, 1), add(w.b, 1)), transact.Options{}).run()
	r.deliver(fetch)
	w.begin(then(remove(w.a)), transact.Options{}).run()
	if r.deliver(fetch, fetch); r.result != nil {
		t.Errorf("it returned %v without reading again", r.result.Response)
	}
	r.run().txn()
}

func TestAReadNoticesAKeyThatExpiresBetweenItsFetches(t *testing.T) {
	w := newWorld(t)
	w.shardOf(w.b).Put(w.b, "stays")
	put := &kvpb.PutRequest{Key: []byte(w.a), Value: []byte("expires"), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 100}}}
	w.begin(then(&kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: put}}}}), transact.Options{}).run().txn()
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{}).deliver(fetch)
	w.now = w.now.Add(time.Second)
	if got := values(r.run().txn()); !slices.Equal(got, []string{"", "stays"}) {
		t.Errorf("%q after %v", got, r.sent)
	}
}

func TestTheSecondFetchOfAShardWithoutWritesReturnsNoRecords(t *testing.T) {
	w := newWorld(t)
	w.beginTransfer().run()
	var records []int
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{})
	r.runWith(func(s *transact.Step) *kvpb.Response {
		response := w.execute(s)
		records = append(records, len(response.GetFetch().Records))
		return response
	})
	if got := values(r.txn()); !slices.Equal(got, []string{"-1", "1"}) || !slices.Equal(records, []int{1, 1, 0, 0}) {
		t.Errorf("%q from responses with %v records", got, records)
	}
}

func TestAReadThatWritersKeepDefeatingTakesLocks(t *testing.T) {
	w := newWorld(t)
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{})
	r.runWith(func(s *transact.Step) *kvpb.Response {
		if s.Request.GetFetch() != nil {
			w.beginTransfer().run()
		}
		return w.execute(s)
	})
	if got := values(r.txn()); !slices.Equal(got, []string{"-8", "8"}) || !r.result.LockedRead {
		t.Errorf("%q after %v", got, r.sent)
	}
	w.expect()
}

func TestAReadUnderLocksStartsAgainIfItsDecisionIsLost(t *testing.T) {
	w := newWorld(t)
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{})
	for range 8 {
		w.beginTransfer().run()
		r.deliver(fetch)
	}
	step := r.deliver(prepare).take(decide)
	w.execute(step)
	r.end(step, lost())
	r.deliver(finish)
	w.beginTransfer().run()
	if got := values(r.run().txn()); !slices.Equal(got, []string{"-9", "9"}) {
		t.Errorf("%q after %v", got, r.sent)
	}
}

func TestAReadGoesOnAfterASplit(t *testing.T) {
	w := newWorld(t)
	w.beginTransfer().run()
	r := w.begin(then(get(w.a), get(w.b)), transact.Options{}).deliver(fetch, fetch)
	w.split(w.b)
	if got := values(r.run().txn()); !slices.Equal(got, []string{"-1", "1"}) || r.result.LockedRead {
		t.Errorf("%q after %v", got, r.sent)
	}
}

func TestTheValuesOfAllShardsShareOneLimit(t *testing.T) {
	w := newWorld(t)
	large := strings.Repeat("x", 3<<20) // more than the share of one of three shards
	for _, key := range []string{w.a, w.b} {
		w.shardOf(key).Put(key, large)
	}
	reads := []*kvpb.TxnOp{get(w.a), get(w.b), get(w.c)}
	if got := values(w.begin(then(reads...), transact.Options{}).run().txn()); !slices.Equal(got, []string{large, large, ""}) {
		t.Error("the values are incomplete")
	}
	w.shardOf(w.c).Put(w.c, large)
	w.begin(then(reads...), transact.Options{}).run().expectError(refused, kvpb.Reason_REASON_TOO_LARGE)

	counter := keyIn(w.shards[3].hashes)
	w.begin(then(append(reads, add(counter, 1))...), transact.Options{}).run().expectError(refused, kvpb.Reason_REASON_TOO_LARGE)
	w.expect(counter, "")
}

// One shard that has all keys is the model. Only versions and the shards in errors may differ.
func TestResultsDoNotDependOnTheShards(t *testing.T) {
	w := newWorld(t)
	model := fsmtest.NewStore(fsmtest.Options{Now: w.storeTime})
	random := rand.New(rand.NewPCG(3, 4))
	key := func() string { return []string{w.a, w.b, w.c, "{" + w.b + "}"}[random.IntN(4)] }
	branch := func(kinds int) (ops []*kvpb.TxnOp) {
		for range random.IntN(4) {
			ops = append(ops, []*kvpb.TxnOp{get(key()), add(key(), 1), remove(key())}[random.IntN(kinds)])
		}
		return ops
	}
	for range 400 {
		kinds := 1 + 2*random.IntN(2) // half of them only read
		absent := &kvpb.Compare{Key: []byte(key()), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}
		present := &kvpb.Compare{Key: []byte(key()), Condition: &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}}
		compare := []*kvpb.Compare{absent, present, ifValue(key(), "1")}[random.IntN(3)]
		txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{compare}, ThenOps: branch(kinds), ElseOps: branch(kinds)}
		want := model.Do(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn}}}).GetLargeTxn().GetTxn()
		if got := w.begin(txn, transact.Options{}).run().txn(); !proto.Equal(withoutVersions(got), withoutVersions(want)) {
			t.Fatalf("%v\nreturned %v\nwant %v", txn, got, want)
		}
	}
}

func withoutVersions(got *kvpb.TxnResponse) *kvpb.TxnResponse {
	for _, a := range got.Answers {
		if read := a.GetGet(); read != nil {
			read.Version = 0
		}
		if sum := a.GetWrite().GetIncrement(); sum != nil {
			sum.Version = 0
		}
	}
	return got
}

// X23. Deposed leaders answer the unconfirmed fetches, and have missed that the keys have shrunk.
func TestAReadIsNotRefusedForTheSizeOfOutdatedRecords(t *testing.T) {
	large := &kvpb.GetResponse{Found: true, Version: 1, Length: command.MaxValue}
	for name, outdated := range map[string]*kvpb.Response{
		"values": {Answer: &kvpb.Response_Fetch{Fetch: &kvpb.FetchResponse{Records: []*kvpb.GetResponse{large}, Stamps: []uint64{1}, Version: 1}}},
		"work":   kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "the ops read too much")),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.beginTransfer().run()
			r := w.begin(then(get(w.a), get(w.b), get(w.c)), transact.Options{}).runWith(func(s *transact.Step) *kvpb.Response {
				if s.Request.GetFetch().GetUnconfirmed() {
					return outdated
				}
				return w.execute(s)
			})
			if got := values(r.txn()); !slices.Equal(got, []string{"-1", "1", ""}) {
				t.Errorf("%q after %v", got, r.sent)
			}
		})
	}
}
