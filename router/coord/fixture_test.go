package coord_test

import (
	"context"
	"errors"
	"iter"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/router/routertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	// brief renews after half a second, and lasts two without a renewal.
	brief = coord.Options{TTL: time.Minute, Margin: time.Minute - 2*time.Second}
	// lasting needs no renewal during a test.
	lasting = coord.Options{TTL: time.Hour}
)

// fixture is a client of a real router with fake stores. These never remove an expired key, like a
// store that has many others to remove first.
type fixture struct {
	*routertest.Cluster
	t  *testing.T
	kv *client.Client
}

func open(t *testing.T, o client.Options) *fixture {
	f := &fixture{Cluster: routertest.New(t, 1, 1), t: t}
	const free = "127.0.0.1:0"
	r, err := router.New(router.Config{
		Placement: routertest.Placement{Cluster: f.Cluster}, Addr: free, RedisAddr: free, HTTPAddr: free, MetricsAddr: free,
		Listen: nettest.Listen, Dial: nettest.Dial,
	})
	f.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.Run(ctx) })
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)
	waittest.UntilNil(t, "the router is ready", r.Ready)
	f.kv, err = client.Open(dial.NewContext(ctx, nettest.Dial), r.Addr(), o)
	f.must(err)
	t.Cleanup(func() { f.kv.Close() })
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// claimed checks the results of a call that makes a claim, and releases that at the end.
func (f *fixture) claimed(c *coord.Claim, err error) *coord.Claim {
	f.t.Helper()
	f.must(err)
	f.t.Cleanup(func() {
		f.Play(nil)
		c.Release(context.Background())
	})
	return c
}

// value is empty for a missing key.
func (f *fixture) value(key string) string {
	f.t.Helper()
	record, _, err := f.kv.Get(f.t.Context(), []byte(key))
	f.must(err)
	return string(record.Value)
}

func (f *fixture) remove(key string) {
	f.t.Helper()
	_, err := f.kv.Delete(f.t.Context(), []byte(key))
	f.must(err)
}

// awaitWrites waits until a key has been changed so often in all.
func (f *fixture) awaitWrites(key string, n int) {
	f.t.Helper()
	waittest.Until(f.t, "writes of "+key, func() bool { return f.Applied(key) >= n })
}

// awaitLoss waits for the end of the claim's context.
func (f *fixture) awaitLoss(c *coord.Claim) {
	f.t.Helper()
	receive(f.t, c.Context().Done())
	if cause := context.Cause(c.Context()); !errors.Is(cause, coord.ErrLost) || c.Err() != cause {
		f.t.Errorf("the context ended with %v, and the claim with %v", cause, c.Err())
	}
}

// loseResponse applies the next request that matches, and answers it as unknown.
func (f *fixture) loseResponse(matches func(*kvpb.Request) bool) {
	f.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		if !matches(r) {
			return nil, false
		}
		f.Play(nil)
		apply()
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED, "planted")), true
	})
}

func isPut(r *kvpb.Request) bool     { return r.GetPut() != nil }
func isRenewal(r *kvpb.Request) bool { return r.GetExpire() != nil }

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(time.Minute):
		t.Fatal("nothing arrived within a minute")
	}
	return value
}

// stepper returns a function that gives the sequence's next value.
func stepper[T any](t *testing.T, follow func(context.Context) iter.Seq2[T, error]) func() T {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	next, stop := iter.Pull2(follow(ctx))
	t.Cleanup(func() {
		cancel()
		stop()
	})
	return func() T {
		t.Helper()
		value, err, ok := next()
		if err != nil || !ok {
			t.Fatalf("the sequence has ended: %v", err)
		}
		return value
	}
}
