package transact_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

var wide = transact.Options{Wide: true, Quiet: true}

// largePuts writes 3 MiB so many times into the shard of each key.
func largePuts(times int, keys ...string) *kvpb.TxnRequest {
	txn := then()
	for _, key := range keys {
		for n := range times {
			put := write.Write{Op: command.Put, Key: fmt.Appendf(nil, "{%s}%d", key, n), Value: make([]byte, 3<<20)}
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(put.Request()))
		}
	}
	return txn
}

func (w *world) keys() (n int) {
	for _, s := range w.shards {
		n += s.Len()
	}
	return n
}

func TestAWideAttemptSendsItsLargePartsInTurn(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(w *world, r *router)
		want      int
	}{
		"nothing":   {func(*world, *router) {}, 8},
		"a refusal": {func(_ *world, r *router) { r.end(r.take("txn_prepare"), failure(kvpb.Reason_REASON_QUOTA_EXCEEDED)) }, 0},
		"a split":   {func(w *world, _ *router) { w.split(w.c) }, 8},
	} {
		w := newWorld(t)
		r := w.begin(largePuts(2, w.a, w.b, w.c, keyIn(w.shards[3].hashes)), wide)
		if r.deliver("txn_prepare"); len(r.sent) != 2 {
			t.Errorf("%s: sent %v", name, r.sent)
		}
		c.meanwhile(w, r)
		r.run()
		w.expect()
		if w.keys() != c.want || (r.result.Response.GetError() == nil) != (c.want > 0) {
			t.Errorf("after %s: %d keys, %v", name, w.keys(), r.result.Response)
		}
	}
}

func TestAPartThatNoEntryHoldsIsRefusedBeforeAnyStep(t *testing.T) {
	w := newWorld(t)
	for _, keys := range [][]string{{w.a}, {w.a, w.b}} {
		r := w.begin(largePuts(3, keys...), wide)
		r.expectError(kvpb.Kind_KIND_REFUSED, kvpb.Reason_REASON_TOO_LARGE)
		if len(r.sent) > 0 {
			t.Errorf("sent %v", r.sent)
		}
	}
}

func TestAWidePartMayDoTwiceTheWork(t *testing.T) {
	w := newWorld(t)
	const size = 60 << 10 // below the size from which a string has chunks, so that each edit copies it
	grow := write.Write{Op: command.SetRange, Key: []byte(w.b), Number: size - 1, Value: []byte("x")}
	ops := append(slices.Repeat([]*kvpb.TxnOp{write.ToTxn(grow.Request())}, command.MaxOutput/size+1), add(w.a, 1))
	w.commit(then(ops...)).expectError(kvpb.Kind_KIND_REFUSED, kvpb.Reason_REASON_TOO_LARGE)
	w.begin(then(ops...), wide).run().txn()
	w.expect(w.a, "1")
}

func TestAWideAttemptIsLeftAloneUntilItsTimeIsOver(t *testing.T) {
	w := newWorld(t)
	r := w.begin(then(add(w.a, 1), add(w.b, 1)), wide).deliver("txn_prepare")
	isResolved := func() bool {
		byLock, byList := w.coordinator.IsAbandoned(w.lockOn(w.b)), w.coordinator.Adopt(w.listed(w.b)) != nil
		if byLock != byList {
			t.Errorf("abandoned by its lock: %t, by the list: %t", byLock, byList)
		}
		return byLock
	}
	if w.now = w.now.Add(9 * time.Second); isResolved() {
		t.Error("it may be aborted after 9 s")
	}
	r.deliver("txn_decide").txn()
	if w.now = w.now.Add(6 * time.Second); !isResolved() {
		t.Fatal("it holds its locks after 15 s")
	}
	w.drive(w.coordinator.Resolve(w.lockOn(w.b))).run()
	w.expect(w.a, "1", w.b, "1")
}
