package coord_test

import (
	"context"
	"errors"
	"strings"
	"sync"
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

func TestHoldersTakeTurnsWithRisingFences(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		plain, fair := coord.NewMutex(f.kv, "lock", lasting), coord.NewFairMutex(f.kv, "lock", lasting)
		var holder atomic.Pointer[coord.Claim]
		var group sync.WaitGroup
		for _, mutex := range []*coord.Mutex{plain, plain, plain, fair, fair, fair} {
			group.Go(func() {
				for range 10 {
					claim, err := mutex.Lock(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					if last := holder.Swap(claim); last != nil && (last.Err() != coord.ErrReleased || last.Fence() >= claim.Fence()) {
						t.Errorf("safety violation: fence %d follows %d, whose error is %v", claim.Fence(), last.Fence(), last.Err())
					}
					if err := claim.Release(t.Context()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		group.Wait()
	})
}

// waiter starts a Lock of a held mutex, and returns once it watches. puts counts its attempts.
func (f *fixture) waiter(mutex *coord.Mutex) (won <-chan *coord.Claim, puts *atomic.Int32) {
	puts = new(atomic.Int32)
	var scanned atomic.Bool
	f.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if isPut(r) {
			puts.Add(1)
		}
		if r.GetScanPage() != nil || r.GetGet() != nil {
			defer scanned.Store(true)
			return apply(), true
		}
		return nil, false
	})
	result := make(chan *coord.Claim, 1)
	go func() {
		claim, _ := mutex.Lock(f.t.Context())
		result <- claim
	}()
	waittest.Until(f.t, "the waiter has read the state", scanned.Load)
	return result, puts
}

func TestAWaiterSendsNothingWhileTheHolderRenews(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		mutex := coord.NewMutex(f.kv, "lock", brief)
		first := f.claimed(mutex.Lock(t.Context()))
		fence := first.Fence()
		won, puts := f.waiter(mutex)
		f.awaitWrites("lock", 6) // longer than a claim lasts without renewals
		if first.Err() != nil || first.Fence() != fence || puts.Load() != 1 {
			t.Fatalf("error %v, fence %d after %d, %d attempts", first.Err(), first.Fence(), fence, puts.Load())
		}
		f.must(first.Release(t.Context()))
		if second := f.claimed(receive(t, won), nil); second.Fence() <= fence || puts.Load() != 2 {
			t.Errorf("fence %d after %d, %d attempts", second.Fence(), fence, puts.Load())
		}
	})
}

func TestAWaiterWinsAlthoughTheReleaseIsLostWithTheHistory(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		mutex := coord.NewMutex(f.kv, "lock", lasting)
		first := f.claimed(mutex.Lock(t.Context()))
		won, _ := f.waiter(mutex)
		f.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "planted")), r.GetFeedPage() != nil
		})
		f.must(first.Release(t.Context()))
		f.ForgetHistory("other", "")
		f.Play(nil)
		f.claimed(receive(t, won), nil)
	})
}

func TestTryLockAndAnEndedContextLeaveTheHolderAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		mutex := coord.NewMutex(f.kv, "lock", lasting)
		ctx, cancel := context.WithCancel(t.Context())
		claim := f.claimed(mutex.TryLock(ctx))
		cancel()
		if _, err := mutex.TryLock(t.Context()); err != coord.ErrHeld {
			t.Errorf("TryLock: %v", err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := mutex.Lock(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Lock: %v", err)
		}
		if claim.Err() != nil || f.Applied("lock") != 1 {
			t.Errorf("the claim has the error %v after %d writes", claim.Err(), f.Applied("lock"))
		}
	})
}

// The stores apply the renewals and never answer. Such a renewal must not count.
func TestAClaimWithoutResponsesEndsAMarginBeforeItsKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		claim := f.claimed(coord.NewMutex(f.kv, "lock", brief).Lock(t.Context()))
		f.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			apply()
			return nil, true
		})
		f.awaitLoss(claim)
		f.Play(nil)
		if f.value("lock") == "" {
			t.Error("safety violation: the key was gone before the holder was told")
		}
		f.must(claim.Release(t.Context()))
		if f.value("lock") != "" || !errors.Is(claim.Err(), coord.ErrLost) {
			t.Errorf("after the release the key is %q and the error %v", f.value("lock"), claim.Err())
		}
	})
}

func TestASlowResponseDoesNotLengthenAClaim(t *testing.T) {
	for name, isSlow := range map[string]func(*kvpb.Request) bool{"put": isPut, "renewal": isRenewal} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				f := open(t, client.Options{})
				received := make(chan time.Time, 1)
				var once atomic.Bool
				f.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
					if !isSlow(r) || once.Swap(true) {
						return nil, isRenewal(r) // no other renewal succeeds
					}
					received <- time.Now()
					response := apply()
					time.Sleep(200 * time.Millisecond) // the delay under test
					return response, true
				})
				claim := f.claimed(coord.NewMutex(f.kv, "lock", brief).Lock(t.Context()))
				time.Sleep(time.Until(receive(t, received).Add(brief.TTL - brief.Margin))) // the latest end that is safe
				if claim.Err() == nil {
					t.Error("safety violation: the claim is valid within the margin of its key's expiry")
				}
			})
		})
	}
}

func TestAnEarlierHolderCannotTouchItsSuccessor(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		guarded := func(c *coord.Claim) bool {
			result, err := f.kv.Txn(t.Context(), client.Txn{If: []client.Comparison{c.Held()}, Then: []client.Op{client.PutOp([]byte("{a}data"), nil)}})
			f.must(err)
			return result.Succeeded
		}
		first := f.claimed(coord.NewMutex(f.kv, "{a}lock", brief).Lock(t.Context()))
		f.awaitWrites("{a}lock", 2)
		if !guarded(first) {
			t.Error("Held fails after a renewal")
		}
		f.remove("{a}lock")
		second := f.claimed(coord.NewMutex(f.kv, "{a}lock", lasting).Lock(t.Context()))
		writes := f.Applied("{a}lock")
		f.awaitLoss(first)
		f.must(first.Release(t.Context()))
		if guarded(first) || !guarded(second) || f.Applied("{a}lock") != writes {
			t.Error("safety violation: the first holder has changed a key")
		}
	})
}

func TestUnknownOutcomesDoNotCostTheLock(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		f.loseResponse(isPut)
		claim := f.claimed(coord.NewMutex(f.kv, "lock", brief).Lock(t.Context())) // it would wait for its own key
		f.loseResponse(isRenewal)
		f.awaitWrites("lock", 5)
		f.must(claim.Err())
	})
}

func TestAFailedAttemptRemovesTheKeyThatItMayHaveCreated(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		f.loseResponse(isPut)
		if _, err := coord.NewMutex(f.kv, "lock", lasting).TryLock(t.Context()); !errors.Is(err, client.ErrUnknown) {
			t.Errorf("TryLock: %v", err)
		}
		if f.Applied("lock") != 2 || f.value("lock") != "" {
			t.Errorf("the key is %q after %d writes", f.value("lock"), f.Applied("lock"))
		}
	})
}

func TestReleaseRemovesTheKeyAlthoughItsContextHasEnded(t *testing.T) {
	for name, isLate := range map[string]bool{"before the call": false, "during the call": true} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				f := open(t, client.Options{})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				claim := f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(ctx))
				if !isLate {
					cancel()
				}
				f.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
					f.Play(nil)
					cancel()
					return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "planted")), true
				})
				if err := claim.Release(ctx); err != nil || f.value("lock") != "" {
					t.Errorf("the release ended with %v and left %q", err, f.value("lock"))
				}
			})
		})
	}
}

func TestReleaseGivesUpOnASilentStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{Timeout: time.Hour})
		ctx, cancel := context.WithCancel(t.Context())
		claim := f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(ctx))
		f.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
		cancel()
		if err := claim.Release(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("the release ended with %v", err)
		}
	})
}

func TestAWaiterWinsAtTheExpiryWithoutAnEvent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		dead, err := f.kv.Put(t.Context(), []byte("lock"), []byte("dead"), client.TTL(time.Second))
		f.must(err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(ctx))
		if early := time.Until(dead.Expiry); early > 0 {
			t.Errorf("safety violation: the waiter won %v before the expiry", early)
		}
	})
}

func TestAWaiterEndsWithItsClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		mutex := coord.NewMutex(f.kv, "lock", lasting)
		f.claimed(mutex.Lock(t.Context()))
		won, _ := f.waiter(mutex)
		first, second := f.enqueue(t.Context(), lasting), f.enqueue(t.Context(), lasting)
		f.kv.Close()
		if receive(t, won) != nil || receive(t, first) != nil || receive(t, second) != nil {
			t.Error("the waiter has a claim")
		}
	})
}

func TestBadOptionsAndKeysAreRefused(t *testing.T) {
	for _, c := range []struct {
		key     string
		options coord.Options
		says    string
	}{
		{"lock", coord.Options{TTL: time.Second}, "the TTL is 1s and the margin 1.1s"},
		{"lock", coord.Options{TTL: -time.Second}, "must be positive"},
		{"lock", coord.Options{Margin: -time.Second}, "must be positive"},
		{"", coord.Options{}, "the key is empty"},
	} {
		if _, err := coord.NewMutex(nil, c.key, c.options).Lock(t.Context()); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q with %+v: %v", c.key, c.options, err)
		}
	}
}
