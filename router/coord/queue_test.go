package coord_test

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
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/router/routertest"
)

// slots returns the records of the waiters for "lock".
func (f *fixture) slots() (records []client.Record) {
	f.t.Helper()
	for record, err := range f.kv.Scan(f.t.Context(), client.Range{Prefix: []byte("lock/waiters/")}) {
		f.must(err)
		records = append(records, record)
	}
	return records
}

// enqueue starts a fair Lock of "lock", and returns once it has a slot. A failure sends nil.
func (f *fixture) enqueue(ctx context.Context, o coord.Options) <-chan *coord.Claim {
	f.t.Helper()
	before := len(f.slots())
	won := make(chan *coord.Claim, 1)
	go func() {
		claim, _ := coord.NewFairMutex(f.kv, "lock", o).Lock(ctx)
		won <- claim
	}()
	waittest.Until(f.t, "the waiter has a slot", func() bool { return len(f.slots()) > before })
	return won
}

// serveInOrder releases the holder, and expects that the waiters follow it one by one and leave no key.
func (f *fixture) serveInOrder(holder *coord.Claim, waiters ...<-chan *coord.Claim) {
	f.t.Helper()
	for i, won := range waiters {
		f.must(holder.Release(f.t.Context()))
		next := receive(f.t, won)
		if next == nil || next.Fence() <= holder.Fence() {
			f.t.Fatalf("waiter %d has the claim %v after the fence %d", i, next, holder.Fence())
		}
		holder = f.claimed(next, nil)
	}
	if left := f.slots(); len(left) > 0 {
		f.t.Errorf("the queue still has %s", left[0].Key)
	}
}

func TestWaitersAreServedInOrderWithFewRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		holder := f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(t.Context()))
		var waiters []<-chan *coord.Claim
		for range 80 { // more than the first choice of slots
			waiters = append(waiters, f.enqueue(t.Context(), lasting))
		}
		var requests atomic.Int32
		f.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetFeedPage() == nil {
				requests.Add(1)
			}
			return nil, false
		})
		f.serveInOrder(holder, waiters...)
		if perTurn := int(requests.Load()) / len(waiters); perTurn > 8 {
			t.Errorf("a turn takes %d requests", perTurn)
		}
	})
}

func TestACancelledWaiterLeavesTheQueue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		holder := f.claimed(coord.NewFairMutex(f.kv, "lock", lasting).Lock(t.Context()))
		ctx, cancel := context.WithCancel(t.Context())
		var staying, leaving []<-chan *coord.Claim
		for range 4 {
			leaving = append(leaving, f.enqueue(ctx, lasting))
			staying = append(staying, f.enqueue(t.Context(), lasting))
		}
		cancel()
		for _, won := range leaving {
			if receive(t, won) != nil {
				t.Fatal("safety violation: a second holder")
			}
		}
		f.serveInOrder(holder, staying...)
	})
}

func TestADeadWaiterHoldsUpTheQueueUntilItsSlotExpires(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		slot, ticket := []byte("lock/waiters/{lock}/0"), []byte("000000000001"+strings.Repeat("A", 20))
		_, err := f.kv.Put(t.Context(), slot, ticket)
		f.must(err)
		mutex := coord.NewFairMutex(f.kv, "lock", lasting)
		if _, err := mutex.TryLock(t.Context()); err != coord.ErrHeld {
			t.Errorf("TryLock passes a waiter: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := mutex.Lock(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Lock passes a waiter: %v", err)
		}
		won := f.enqueue(t.Context(), lasting)
		_, err = f.kv.Expire(t.Context(), slot, client.TTL(200*time.Millisecond))
		f.must(err)
		if f.claimed(receive(t, won), nil) == nil {
			t.Error("the waiter has failed")
		}
	})
}

func TestAWaiterThatLosesItsSlotKeepsItsTicket(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		holder := f.claimed(coord.NewFairMutex(f.kv, "lock", lasting).Lock(t.Context()))
		first := f.enqueue(t.Context(), brief)
		lost := f.slots()[0]
		second := f.enqueue(t.Context(), lasting)
		f.remove(string(lost.Key))
		waittest.Until(t, "the ticket is back", func() bool {
			return slices.ContainsFunc(f.slots(), func(r client.Record) bool { return slices.Equal(r.Value, lost.Value) })
		})
		// The second waiter has been first meanwhile, so either may win.
		f.must(holder.Release(t.Context()))
		for range 2 {
			var claim *coord.Claim
			select {
			case claim = <-first:
			case claim = <-second:
			}
			f.must(claim.Release(t.Context()))
		}
	})
}

func TestAFairWaiterOutlastsUnknownOutcomesAndRefusals(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{Timeout: 500 * time.Millisecond})
		var scans, puts atomic.Int32
		holder := f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(t.Context()))
		f.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			switch {
			case r.GetScanPage() != nil && scans.Add(1) == 1:
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "planted")), true
			case isPut(r) && puts.Add(1) == 2: // that of the slot
				apply()
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED, "planted")), true
			}
			return nil, false
		})
		won := make(chan *coord.Claim, 1)
		go func() {
			claim, _ := coord.NewFairMutex(f.kv, "lock", lasting).Lock(t.Context())
			won <- claim
		}()
		waittest.Until(t, "the waiter has tried again", func() bool { return puts.Load() > 2 })
		f.serveInOrder(holder, won)
	})
}
