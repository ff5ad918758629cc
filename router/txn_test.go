package router_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

var taggedA, taggedB = []byte("{t}a"), []byte("{t}b")

func openForTxn(t *testing.T) (*livetest.Fixture, *client.Client) {
	t.Helper()
	h := livetest.Open(t, 1, router.Config{})
	return h, h.Client(t, client.Options{Timeout: time.Minute})
}

func TestInvalidTransactionsAreRefusedByTheRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, kv := openForTxn(t)
		get := []client.Op{client.GetOp(taggedA)}
		for _, c := range []struct {
			txn  client.Txn
			want string
		}{
			{client.Txn{}, "is empty"},
			{client.Txn{If: []client.Comparison{client.Compare(taggedA, client.KeepTTL())}}, "compare[0] of the transaction: the condition is empty"},
			{client.Txn{If: []client.Comparison{{}}}, "compare[0]"},
			{client.Txn{Else: []client.Op{{}}}, "else[0]"},
			{client.Txn{Then: []client.Op{client.GetOp(nil)}}, "the key is empty"},
			{client.Txn{Then: []client.Op{client.GetOp(taggedA, client.Stale(time.Second))}}, "cannot be stale"},
			{client.Txn{Then: slices.Repeat(get, 1024), Else: get}, "TOO_LARGE"},
		} {
			if _, err := kv.Txn(t.Context(), c.txn); !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %s", err, c.want)
			}
		}
		if _, err := kv.BatchWrite(t.Context(), get...); !errors.Is(err, client.ErrRefused) {
			t.Errorf("a read in a batch: %v", err)
		}
	})
}

func TestATransactionWithALostAnswerReturnsItsFirstOutcome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		var lost atomic.Bool
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if lost.Swap(true) {
				return nil, false
			}
			apply()
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "deposed")), true
		})
		increment := &kvpb.Write{Is: &kvpb.Write_Increment{Increment: &kvpb.IncrementRequest{Key: taggedA, Delta: 1}}}
		got, err := h.KV.Txn(t.Context(), &kvpb.TxnRequest{
			Compare: []*kvpb.Compare{{Key: taggedA, Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}},
			ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: increment}}},
		})
		if err != nil || !got.Succeeded || h.Get(t, "{t}a") != "1" {
			t.Errorf("%v, %v", got, err)
		}
	})
}

func TestTransactRunsAgainAfterAConflict(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, kv := openForTxn(t)
		interfering := []string{"created", "changed"}
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			a, _, err := tx.Get(taggedA)
			if len(interfering) > 0 {
				h.Put(t, "{t}a", interfering[0])
				interfering = interfering[1:]
			}
			again, _, _ := tx.Get(taggedA)
			tx.Put(taggedB, a.Value)
			tx.Delete(taggedA)
			own, _, _ := tx.Get(taggedB)
			if _, found, _ := tx.Get(taggedA); found || again.Version != a.Version || !slices.Equal(own.Value, a.Value) {
				t.Errorf("read %v, then %v; its own put is %v; found after its delete: %v", a, again, own, found)
			}
			return err
		})
		if a, b := h.Get(t, "{t}a"), h.Get(t, "{t}b"); err != nil || a != "" || b != "changed" {
			t.Errorf("%q, %q, %v", a, b, err)
		}
	})
}

func TestTransactReturnsAnErrorOnlyFromConsistentReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, kv := openForTxn(t)
		declined := errors.New("declined")
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			_, hasA, _ := tx.Get(taggedA)
			if !hasA {
				h.Put(t, "{t}a", "1")
				h.Put(t, "{t}b", "1")
			}
			tx.Delete(taggedA)
			if _, hasB, _ := tx.Get(taggedB); hasB && !hasA {
				return errors.New("a state that never existed")
			}
			return declined
		})
		if a := h.Get(t, "{t}a"); !errors.Is(err, declined) || a != "1" {
			t.Errorf("%q, %v", a, err)
		}
	})
}

func TestTransactWritesNothingAfterAFailure(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, kv := openForTxn(t)
		for name, fail := range map[string]func(*client.Tx, func()){
			"an ignored error": func(tx *client.Tx, _ func()) { _, _, _ = tx.Get(nil) },
			"a condition":      func(tx *client.Tx, _ func()) { tx.Put(taggedB, nil, client.IfPresent()) },
			"cancellation":     func(_ *client.Tx, cancel func()) { cancel() },
		} {
			ctx, cancel := context.WithCancel(t.Context())
			err := kv.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(taggedA, []byte("1"))
				fail(tx, cancel)
				return nil
			})
			cancel()
			if a := h.Get(t, "{t}a"); !errors.Is(err, client.ErrRefused) || a != "" {
				t.Errorf("%s: %q, %v", name, a, err)
			}
		}
	})
}

func TestTransactionsThatOnlyReadAreCountedApart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		get := func(key string) *kvpb.TxnOp {
			return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
		}
		put := &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("a")}}}}}
		for _, ops := range [][]*kvpb.TxnOp{{get("a")}, {get("a"), get("b"), get("c")}, {get("a"), put}} {
			if _, err := h.KV.Txn(t.Context(), &kvpb.TxnRequest{ThenOps: ops}); err != nil {
				t.Fatal(err)
			}
		}
		all, readOnly := h.Metric(t, `miruvor_router_requests_total{call="txn",outcome="ok"}`), h.Metric(t, "miruvor_router_read_only_txns_total")
		if all != 3 || readOnly != 2 {
			t.Errorf("%v of %v transactions have only read", readOnly, all)
		}
	})
}
