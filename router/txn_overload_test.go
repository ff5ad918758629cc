package router_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// inBackground runs calls until the test ends.
func inBackground(t *testing.T, n int, call func(context.Context)) {
	t.Helper()
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	for range n {
		calls.Go(func() { call(ctx) })
	}
}

func TestTransactionsThatWaitLeaveRoomForOtherRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const slots = 16
		b := openBank(t, router.Config{MaxInflight: slots})
		b.Put(t, b.from, "0") // the connection is there
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "a key is locked")), r.GetTxnPrepare() != nil
		})
		var refused atomic.Int64
		inBackground(t, slots, func(ctx context.Context) {
			if _, err := b.KV.Txn(ctx, transferOf(b.from, b.to)); kvpb.DetailOf(err).GetReason() == kvpb.Reason_REASON_BUSY {
				refused.Add(1)
			}
		})
		waittest.Until(t, "an eighth is refused", func() bool { return refused.Load() >= slots/8 })
		b.Put(t, b.from, "1")
	})
}

func TestTheValuesOfAbortedAttemptsAreNotCharged(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const length = 100 << 10
		b := openBank(t, router.Config{})
		b.Put(t, b.to, strings.Repeat("v", length))
		var decides atomic.Int64
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetTxnDecide() == nil {
				return nil, false
			}
			decides.Add(1)
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the log is full")), true
		})
		read := &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(b.to)}}}
		inBackground(t, 1, func(ctx context.Context) {
			b.KV.Txn(ctx, &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{incrementOf(b.from, 1), read}})
		})
		waittest.Until(t, "three attempts have read the value", func() bool { return decides.Load() >= 3 })
		if charged := b.Metric(t, "miruvor_router_inflight_bytes"); charged >= 2*length {
			t.Errorf("%v bytes are charged for a value of %d", charged, length)
		}
	})
}

func TestLargeAtomicBatchesForAnUnavailableShardHoldUpNoOtherLargeWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		var tries [3]atomic.Int64 // by sequence
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetBatchWrite() == nil {
				return nil, false
			}
			tries[r.Session.Sequence].Add(1)
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "no majority")), true
		})
		half := &kvpb.BatchWriteRequest{Atomic: true} // of the window
		for range 5 {
			half.Writes = append(half.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(b.from), Value: make([]byte, 1<<20)}}})
		}
		inBackground(t, 2, func(ctx context.Context) { b.KV.BatchWrite(ctx, half) })
		waittest.Until(t, "both have paused", func() bool { return tries[1].Load() > 1 && tries[2].Load() > 1 })
		_, err := b.KV.Put(livetest.Within(t, 500*time.Millisecond), &kvpb.PutRequest{Key: []byte(b.to), Value: make([]byte, 40<<10)})
		if strings.Contains(kvpb.DetailOf(err).GetMessage(), "behind other large writes") {
			t.Error(err)
		}
	})
}
