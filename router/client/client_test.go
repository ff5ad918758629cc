package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc/resolver"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

func TestMain(m *testing.M) {
	resolver.Register(portsResolver{resolver.Get("dns")})
	goleak.VerifyTestMain(m)
}

func start(t *testing.T, d *fsmtest.Store) *fake {
	t.Helper()
	f := serve(d, "")
	t.Cleanup(f.server.Stop)
	return f
}

// stop makes a router unresponsive until the end of the test.
func (f *fake) stop(t *testing.T) {
	f.pausable.stopped.Store(true)
	t.Cleanup(func() { close(f.pausable.goOn) })
}

func open(t *testing.T, o client.Options, routers ...*fake) *client.Client {
	t.Helper()
	var addrs []string
	for _, f := range routers {
		addrs = append(addrs, f.addr)
	}
	c, err := client.Open(dial.NewContext(context.Background(), nettest.Dial), strings.Join(addrs, ", "), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// The value is omitted because the response is full.
func TestAnOmittedPreviousValueIsNotEmpty(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		f.play(func(*kvpb.Request) (*kvpb.Response, bool) {
			was := &kvpb.Record{Key: []byte("k"), Version: 5, ValueOmitted: true}
			return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: &kvpb.DeleteResponse{Applied: true, Existed: true, Previous: was}}}, true
		})
		got, err := open(t, client.Options{}, f).Delete(context.Background(), []byte("k"), client.ReturnPrevious())
		if err != nil || !got.Previous.ValueOmitted {
			t.Errorf("%+v %v", got.Previous, err)
		}
	})
}

// The caller may reuse key and value even if the write still takes effect.
func TestBuffersOfACancelledWriteCanBeReused(t *testing.T) {
	f, changed := start(t, newData()), atomic.Int32{}
	f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
		if r.GetPut() != nil && r.GetPut().Value[0] != '1' {
			changed.Add(1)
		}
		return nil, false
	})
	c := open(t, client.Options{Timeout: time.Minute}, f)
	given, next := bytes.Repeat([]byte("1"), 4<<20), bytes.Repeat([]byte("2"), 4<<20)
	value := make([]byte, len(given))
	for range 200 {
		if _, _, err := c.Get(context.Background(), []byte("none")); err != nil { // behind it nothing is in the way
			t.Fatal(err)
		}
		copy(value, given)
		ctx, cancel := context.WithTimeout(context.Background(), rand.N(time.Millisecond))
		_, _ = c.Put(ctx, []byte("k"), value)
		cancel()
		copy(value, next)
	}
	if n := changed.Load(); n > 0 {
		t.Errorf("%d values were written that no caller passed", n)
	}
}

func TestEveryCall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := open(t, client.Options{}, start(t, newData()))
		ctx := context.Background()
		if got, err := c.Put(ctx, []byte("k"), []byte("1")); err != nil || !got.Applied || got.Version == 0 {
			t.Fatal(got, err)
		}
		if got, err := c.Put(ctx, []byte("k"), []byte("2"), client.ReturnPrevious()); err != nil || string(got.Previous.Value) != "1" {
			t.Fatal(got, err)
		}
		if sum, err := c.Increment(ctx, []byte("k"), 40); err != nil || sum != 42 {
			t.Fatal(sum, err)
		}
		answers := c.BatchGet(ctx, [][]byte{[]byte("k"), []byte("none"), []byte("k")})
		if len(answers) != 3 || string(answers[2].Record.Value) != "42" || answers[1].Found || answers[0].Err != nil {
			t.Fatal(answers)
		}
		if got, err := c.Delete(ctx, []byte("k")); err != nil || !got.Existed {
			t.Fatal(got, err)
		}
		if _, found, err := c.Get(ctx, []byte("k")); err != nil || found {
			t.Fatal(found, err)
		}
	})
}

// Covers single calls and batches.
func TestExpireOptionsReachTheRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		asked := make(chan *kvpb.ExpireRequest, 1)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			expire := r.GetExpire()
			if b := r.GetBatchWrite(); b != nil {
				asked <- b.Writes[0].GetExpire()
				return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{}}}, true
			}
			asked <- expire
			return &kvpb.Response{Answer: &kvpb.Response_Expire{Expire: &kvpb.ExpireResponse{Existed: true}}}, true
		})
		c := open(t, client.Options{}, f)
		ctx := context.Background()
		got, err := c.Expire(ctx, []byte("k"), client.TTL(time.Minute), client.OnlyWhen(client.WhenLater))
		if r := <-asked; err != nil || got.Applied || !got.Existed || r.When != kvpb.ExpireWhen_EXPIRE_WHEN_LATER || r.Expiry.GetTtlMs() != 60_000 {
			t.Error(got, err, r)
		}
		_, err = c.BatchWrite(ctx, client.ExpireOp([]byte("k"), client.OnlyWhen(client.WhenAny)))
		if r := <-asked; err != nil || r.When != kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE || !r.Expiry.GetNever() {
			t.Error(err, r)
		}
	})
}

// The router dies after it applied a write and before it answered.
func TestRouterDiesDuringAWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		first, second := start(t, d), start(t, d)
		c := open(t, client.Options{}, first, second)
		var dead atomic.Bool
		for _, f := range []*fake{first, second} {
			f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
				if r.GetIncrement() == nil || dead.Swap(true) {
					return nil, false
				}
				f.data.Do(r)
				go f.server.Stop()
				return nil, true
			})
		}
		if _, err := c.Increment(context.Background(), []byte("k"), 1); err != nil {
			t.Fatal(err)
		}
		// The other router answered, and the write was applied once.
		record, _, err := c.Get(context.Background(), []byte("k"))
		if err != nil || string(record.Value) != "1" {
			t.Fatal(record, err)
		}
	})
}

// With one router dead, calls go to the other; when it comes back, calls reach
// it again.
func TestFailover(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		first, second := start(t, d), start(t, d)
		c := open(t, client.Options{}, first, second)
		first.server.Stop()
		for i := range 50 {
			// A write that was on its way to the dead router may be lost once.
			if _, err := c.Put(context.Background(), fmt.Append(nil, i), nil); err != nil && (i > 2 || !errors.Is(err, client.ErrUnknown)) {
				t.Fatal(i, err)
			}
		}
		second.server.Stop()
		again := serve(d, first.addr)
		t.Cleanup(again.server.Stop)
		if _, _, err := c.Get(context.Background(), []byte("k")); err != nil {
			t.Fatal(err)
		}
	})
}

// The client skips a router that has no routes yet or is stopping.
func TestRefusedCallsAreRetriedOnAnotherRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		first, second := start(t, d), start(t, d)
		var refused atomic.Int32
		first.play(func(*kvpb.Request) (*kvpb.Response, bool) {
			reason := kvpb.Reason_REASON_NOT_READY
			if refused.Add(1)%2 == 0 {
				reason = kvpb.Reason_REASON_SHUTTING_DOWN
			}
			return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(reason, "not here")}}, true
		})
		c := open(t, client.Options{}, first, second)
		synctest.Wait() // both routers are connected
		for range 20 {
			if _, err := c.Increment(context.Background(), []byte("k"), 1); err != nil {
				t.Fatal(err)
			}
		}
		if d.Writes() != 20 || refused.Load() == 0 {
			t.Errorf("applied %d times, %d refusals", d.Writes(), refused.Load())
		}
	})
}

func TestContexts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		cancelled, giveUp := context.WithCancel(context.Background())
		defer giveUp()
		f.play(func(*kvpb.Request) (*kvpb.Response, bool) {
			giveUp() // once the write has left
			return nil, true
		})
		c := open(t, client.Options{Timeout: 200 * time.Millisecond}, f)

		_, err := c.Put(cancelled, []byte("k"), nil)
		if !errors.Is(err, client.ErrUnknown) || !errors.Is(err, context.Canceled) {
			t.Errorf("a write whose context was cancelled: %v", err)
		}
		if _, err := c.Put(cancelled, []byte("k"), nil); !errors.Is(err, client.ErrRefused) || !errors.Is(err, context.Canceled) {
			t.Errorf("a write whose context had been cancelled: %v", err)
		}
		short, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
		defer cancel()
		if _, _, err := c.Get(short, []byte("k")); !errors.Is(err, client.ErrRefused) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a read whose deadline passed: %v", err)
		}
		began := time.Now()
		if _, err := c.Put(context.Background(), []byte("k"), nil); !errors.Is(err, client.ErrUnknown) || time.Since(began) > 200*time.Millisecond {
			t.Errorf("a write without a deadline: %v after %v", err, time.Since(began))
		}
	})
}

// An oversized call does not affect other calls.
func TestACallThatIsTooLargeIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		arrived, answer := make(chan struct{}), make(chan struct{})
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			if r.GetIncrement() != nil {
				close(arrived)
				<-answer
			}
			return nil, false
		})
		c := open(t, client.Options{NoSession: true}, f)
		other := make(chan error, 1)
		go func() {
			_, err := c.Increment(context.Background(), []byte("n"), 1)
			other <- err
		}()
		<-arrived
		_, err := c.Put(context.Background(), []byte("k"), make([]byte, 17<<20))
		var e *client.Error
		if !errors.Is(err, client.ErrRefused) || !errors.As(err, &e) || e.Reason != kvpb.Reason_REASON_TOO_LARGE {
			t.Errorf("a value of 17 MiB: %v", err)
		}
		close(answer)
		if err := <-other; err != nil {
			t.Errorf("a call that was in flight: %v", err)
		}
	})
}

// A computed age can be negative. It must not be treated as unlimited.
func TestNegativeStalenessAllowsNoStaleRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		asked := make(chan *kvpb.Stale, 1)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			asked <- r.GetGet().Stale
			return nil, false
		})
		_, _, err := open(t, client.Options{}, f).Get(t.Context(), []byte("k"), client.Stale(-time.Second))
		if got := <-asked; err != nil || got == nil || got.MaxAgeMs != 0 {
			t.Errorf("%v %v", got, err)
		}
	})
}

func TestConcurrentCallsAreBatched(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		var wg sync.WaitGroup
		for i := range 2000 {
			wg.Go(func() {
				if _, err := c.Put(context.Background(), fmt.Append(nil, i), nil); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if f.data.Writes() != 2000 {
			t.Errorf("applied %d", f.data.Writes())
		}
	})
}

func TestOpenReportsTheCause(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(dial.NewContext(t.Context(), nettest.Dial), 200*time.Millisecond)
		defer cancel()
		for _, routers := range []string{"", " , ", "127.0.0.1:1"} {
			c, err := client.Open(ctx, routers, client.Options{})
			if err == nil {
				_ = c.Close()
				t.Errorf("%q: opened", routers)
			} else if routers == "127.0.0.1:1" && !strings.Contains(err.Error(), "127.0.0.1:1") {
				t.Error(err)
			}
		}
	})
}

func TestAClosedClientRefuses(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := open(t, client.Options{}, start(t, newData()))
		_ = c.Close()
		errs := map[string]error{}
		_, errs["Put"] = c.Put(t.Context(), []byte("k"), nil)
		_, errs["DeletePrefix"] = c.DeletePrefix(t.Context(), []byte("k"), nil)
		errs["ReleaseCut"] = c.ReleaseCut(t.Context(), []byte("token"))
		errs["Scan"] = nil
		for _, err := range c.Scan(t.Context(), client.Range{}) {
			errs["Scan"] = err
		}
		for call, err := range errs {
			if !errors.Is(err, client.ErrRefused) {
				t.Errorf("%s: %v, want a refusal", call, err)
			}
		}
	})
}
