package dispatch_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

func TestEveryRequestReachesItsLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 16)
		attempts := 0
		for i := range 100 {
			key := fmt.Sprint("key", i)
			h.put(t, key, key)
			if got := h.get(t, key); got != key {
				t.Fatalf("%s holds %q", key, got)
			}
		}
		for _, s := range h.Stores {
			attempts += h.Asked(s.ID)
		}
		if attempts != 200 {
			t.Errorf("200 requests with good routes cost %d attempts", attempts)
		}
	})
}

// A client's deadline may be hours away, but shards do not remember the outcome of a write
// that long.
func TestRetryTimeIsCapped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		var allowed atomic.Uint32
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			allowed.Store(r.TimeoutMs)
			return nil, false
		})
		if _, err := h.kv.Put(within(t, 3*time.Hour), &kvpb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		if got := time.Duration(allowed.Load()) * time.Millisecond; got > 10*time.Minute || got < 9*time.Minute {
			t.Errorf("a store is given %v", got)
		}
	})
}

// A store fails a request once with each reason. Refusals are retried as the table says;
// unknown outcomes and faults only for reads.
func TestRetryTable(t *testing.T) {
	for _, row := range kvpb.Rows() {
		for _, write := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s write=%v", row.Name(), write), func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					again := row.Retry == kvpb.RouterRetries || (row.Retry == kvpb.ReadsOnly && !write) || row.Retry == kvpb.InSession ||
						row.Reason == kvpb.Reason_REASON_NO_QUORUM || row.Reason == kvpb.Reason_REASON_NOT_READY ||
						(row.Reason == kvpb.Reason_REASON_CLOCK_SKEW && write) // the router's own stamp
					h := open(t, 1)
					failOnce(h, row.Reason)
					key := []byte(t.Name())
					var err error
					if write {
						_, err = h.kv.Put(within(t, 5*time.Second), &kvpb.PutRequest{Key: key, Value: key})
					} else {
						_, err = h.kv.Get(within(t, 5*time.Second), &kvpb.GetRequest{Key: key})
					}
					switch {
					case again && err != nil:
						t.Errorf("not tried again: %v", err)
					case !again && err == nil:
						t.Error("tried again")
					case !again && reasonOf(t, err) != row.Reason:
						t.Errorf("failed with %v", err)
					}
					if got := h.Applied(t.Name()); write && !again && got != 0 {
						t.Errorf("applied %d times after a failure that is not tried again", got)
					}
				})
			})
		}
	}
}

func failOnce(h *fixture, reason kvpb.Reason) {
	var failed atomic.Bool
	h.Play(func(_ ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if failed.Swap(true) {
			return nil, false
		}
		d := kvpb.Detail(reason, "as the test says")
		if reason == kvpb.Reason_REASON_CLOCK_SKEW {
			d.NowMs = uint64(time.Now().UnixMilli()) // the router adopts it
		}
		return routertest.Refuse(d), true
	})
}

// The router retries in its own session, however often the outcome is unknown.
func TestUnknownWritesAreAppliedOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		var attempts atomic.Int32
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			answer := apply()
			if attempts.Add(1)%3 == 0 {
				return answer, true
			}
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "after it was applied")), true
		})
		for i := range 20 {
			key := fmt.Sprint("key", i)
			got, err := h.kv.Increment(within(t, 5*time.Second), &kvpb.IncrementRequest{Key: []byte(key), Delta: 1})
			if err != nil || got.Value != 1 || h.Applied(key) != 1 {
				t.Fatalf("%v %v; applied %d times", got, err, h.Applied(key))
			}
		}
	})
}

// The store applies the write and dies before it answers.
func TestConnectionLostDuringAWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "warm")
		leader := h.Stores[0]
		h.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if store != leader.ID || r.GetPut() == nil {
				return nil, false
			}
			apply()
			h.Lead(1, 2)
			go leader.Kill()
			return nil, true
		})
		put, err := h.kv.Put(within(t, 5*time.Second), &kvpb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		if err != nil || !put.Applied || put.Version != 2 {
			t.Fatal(put, err)
		}
		if n := h.Applied("k"); n != 2 {
			t.Fatalf("applied %d times, once before and once now", n)
		}
		if got := h.get(t, "k"); got != "v" {
			t.Fatalf("read %q from the next leader", got)
		}
	})
}

// The outcome stays unknown unless a later attempt returns it.
func TestRefusedAfterUnknownIsUnknown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		var attempts atomic.Int32
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if attempts.Add(1) == 1 {
				apply()
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "after it was applied")), true
			}
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "no leader")), true
		})
		_, err := h.kv.Increment(within(t, time.Second), &kvpb.IncrementRequest{Key: []byte("k"), Delta: 1})
		// The reason is that of the first attempt, or that the last was in flight still.
		if kvpb.DetailOf(err).GetKind() != kvpb.Kind_KIND_UNKNOWN || attempts.Load() < 2 {
			t.Fatalf("after %d attempts: %v", attempts.Load(), err)
		}
	})
}

// The router stops retrying once the shard has dropped the write's outcome.
func TestAWriteOfAnExpiredSessionIsUnknown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		failOnce(h, kvpb.Reason_REASON_SESSION_EXPIRED)
		_, err := h.kv.Increment(within(t, 5*time.Second), &kvpb.IncrementRequest{Key: []byte("k"), Delta: 1})
		if reasonOf(t, err) != kvpb.Reason_REASON_SESSION_EXPIRED {
			t.Fatal(err)
		}
	})
}

// The router retries with the store's time if no shard can have applied the write. Otherwise
// the outcome stays unknown.
func TestARouterWhoseClockLagsIsCorrected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, doubt := range []bool{false, true} {
			h := open(t, 1)
			store := uint64(time.Now().Add(time.Minute).UnixMilli())
			var attempts atomic.Int32
			h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				if attempts.Add(1) == 1 && doubt {
					return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "as the test says")), true
				}
				if r.Session.FirstSentMs >= store {
					return nil, false
				}
				d := kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED, "as the test says")
				d.NowMs = store
				return routertest.Refuse(d), true
			})
			_, err := h.kv.Increment(within(t, 5*time.Second), &kvpb.IncrementRequest{Key: []byte("k"), Delta: 1})
			if doubt != (err != nil) || (doubt && reasonOf(t, err) != kvpb.Reason_REASON_SESSION_EXPIRED) {
				t.Errorf("an attempt was open: %v; %v", doubt, err)
			}
		}
	})
}

// The read is retried on the next leader.
func TestConnectionLostDuringARead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "v")
		leader := h.Stores[0]
		h.Play(func(store ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if store != leader.ID {
				return nil, false
			}
			h.Lead(1, 3)
			go leader.Kill()
			return nil, true
		})
		if got := h.get(t, "k"); got != "v" {
			t.Fatalf("read %q", got)
		}
	})
}

// Without hints or a placement driver, the router tries the replicas and caches the leader.
func TestLeaderIsFoundByProbing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.Hints(false)
		h.Lead(1, 3)
		h.put(t, "k", "1")
		before := h.Asked(3)
		h.put(t, "k", "2")
		if h.Asked(3) != before+1 || h.Asked(1)+h.Asked(2) > 2 {
			t.Errorf("stores 1 and 2 were asked %d and %d times", h.Asked(1), h.Asked(2))
		}
	})
}

// During a leader transfer, hints name the transferee without a term and do not change the
// routes. At least every other attempt must still go there, although it refuses at first.
func TestTransfereeIsRetried(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "v")
		const transferee, early = 3, 4
		var attempts []ident.StoreID
		var refused int
		h.Play(func(store ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			attempts = append(attempts, store) // one request, so one attempt at a time
			d := kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "the leadership is on its way")
			if store != transferee {
				d.Leader = &kvpb.LeaderHint{Store: transferee, Generation: 1}
			} else if refused++; refused > early {
				return apply(), true
			}
			return routertest.Refuse(d), true
		})
		h.put(t, "k", "w")
		for i := range attempts[1:] {
			if attempts[i] != transferee && attempts[i+1] != transferee {
				t.Fatalf("the attempts went to %v", attempts)
			}
		}
	})
}

func TestStaleEpochWaitsForRoutes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.Reshape(1, 2, 1)
		go func() {
			for h.Asked(1) == 0 {
				time.Sleep(time.Millisecond)
			}
			h.Publish()
		}()
		h.put(t, "k", "v")
	})
}

// Two of three stores are dead and the third is not a leader.
func TestNoQuorumNamesTheStores(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		h.put(t, "k", "v")
		h.Stores[0].Kill()
		h.Stores[2].Kill()
		h.Lead(1, 0)
		// A read in vain shows that the router has noticed.
		if _, err := h.kv.Get(within(t, 100*time.Millisecond), &kvpb.GetRequest{Key: []byte("k")}); err == nil {
			t.Fatal("read without a leader")
		}
		_, err := h.kv.Put(within(t, 1200*time.Millisecond), &kvpb.PutRequest{Key: []byte("k")})
		d := kvpb.DetailOf(err)
		if d.GetReason() != kvpb.Reason_REASON_NO_QUORUM || d.Shard != 1 || !strings.Contains(d.Message, "stores 1 and 3 unreachable for ") {
			t.Fatalf("%v", err)
		}
	})
}

// One store is dead and the shard's leader answers BUSY for a while.
func TestABusyLeaderIsRetried(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		var n atomic.Int32
		began := time.Now()
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			if n.Add(1) > 3 {
				return nil, false
			}
			d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "the log is full")
			d.RetryAfterMs = 30
			return routertest.Refuse(d), true
		})
		h.put(t, "k", "v")
		if waited := time.Since(began); waited < 90*time.Millisecond {
			t.Errorf("three pauses of 30 ms were asked for, %v passed", waited)
		}
	})
}

func TestABusyFollowerIsSkipped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		var broke atomic.Bool
		h.Play(func(store ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			switch {
			case store != 1:
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the log is full")), true
			case !broke.Swap(true):
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "for a moment")), true
			}
			return apply(), true
		})
		h.put(t, "k", "v")
	})
}
