package router_test

import (
	"context"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A put that exceeds the limit is refused at once, unless it is the only one in flight.
func TestInFlightBytesAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{MaxInflightBytes: 10_000})
		reached, release := make(chan struct{}, 1), make(chan struct{})
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			reached <- struct{}{}
			<-release
			return apply(), true
		})
		put := func(key string, size int) error {
			_, err := h.KV.Put(livetest.Within(t, 10*time.Second), &kvpb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
			return err
		}
		first := make(chan error, 1)
		go func() { first <- put("first", 100_000) }()
		<-reached
		began := time.Now()
		err := put("second", 1)
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "MiB") {
			t.Errorf("%v", err)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the refusal took %v", took)
		}
		close(release)
		if err := <-first; err != nil {
			t.Error(err)
		}
		h.Play(nil)
		synctest.Wait() // the bytes of the first put are released
		if err := put("second", 9000); err != nil {
			t.Error(err)
		}
		if _, body := livetest.StatusPage(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_turned_away_total{cause="bytes"} 1`) {
			t.Error("the metrics do not know the refusal")
		}
	})
}

// Requests for a store with a backlog are refused at once. Those for other stores are served.
func TestRequestsDoNotQueueForSlowStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{MaxQueueDelay: 20 * time.Millisecond})
		keys := livetest.KeysOfStores(h, 2)
		h.Get(t, keys[0]) // the connections are there
		release := make(chan struct{})
		h.Play(func(store ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if store == 1 {
				<-release
			}
			return nil, false
		})
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer close(release)
		ctx, leave := context.WithCancel(context.Background())
		defer leave()
		var turnedAway atomic.Bool
		waittest.Until(t, "a request is turned away", func() bool {
			waiting.Go(func() { // one more each time, until the buffers of the connection are full
				_, _ = h.KV.Put(ctx, &kvpb.PutRequest{Key: []byte(keys[0]), Value: make([]byte, 1<<20)})
			})
			waiting.Go(func() {
				_, err := h.KV.Get(ctx, &kvpb.GetRequest{Key: []byte(keys[0])})
				if d := kvpb.DetailOf(err); d.GetReason() == kvpb.Reason_REASON_BUSY && d.Store == 1 && d.RetryAfterMs > 0 {
					turnedAway.Store(true)
				}
			})
			return turnedAway.Load()
		})
		h.Put(t, keys[1], "at another store")
		_, body := livetest.StatusPage(t, h, "/metrics")
		for cause, count := range map[string]string{"queue_delay": "[1-9]", "large_writes": "[0-9]"} {
			if want := `miruvor_router_turned_away_total\{cause="` + cause + `"\} ` + count; !regexp.MustCompile(want).MatchString(body) {
				t.Errorf("the metrics lack %s", want)
			}
		}
	})
}

func TestLeaderlessShardDoesNotBlockOtherShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{MaxInflight: 100})
		keys := livetest.KeysOfStores(h, 2)
		h.Lead(h.ShardOf(keys[0]), 0)
		var waiting sync.WaitGroup
		defer waiting.Wait()
		ctx, leave := context.WithCancel(context.Background())
		defer leave()
		for range 200 {
			waiting.Go(func() {
				_, _ = h.KV.Put(ctx, &kvpb.PutRequest{Key: []byte(keys[0])})
			})
		}
		waittest.Until(t, "requests wait", func() bool { return h.Asked(1) > 100 })
		synctest.Wait() // those beyond the bound have left
		if _, err := h.KV.Put(livetest.Within(t, time.Second), &kvpb.PutRequest{Key: []byte(keys[1])}); err != nil {
			t.Errorf("a shard that has a leader: %v", err)
		}
	})
}

func TestRouterInflightIsBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxInflight: 1})
		arrived := make(chan struct{}, 10)
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			arrived <- struct{}{}
			return nil, true
		})
		ctx, cancel := context.WithCancel(context.Background())
		first := make(chan error, 1)
		go func() { // it is in flight until the second is answered
			_, err := h.KV.Get(ctx, &kvpb.GetRequest{Key: []byte("a")})
			first <- err
		}()
		<-arrived
		_, err := h.KV.Get(livetest.Within(t, 5*time.Second), &kvpb.GetRequest{Key: []byte("b")})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY {
			t.Error(err)
		}
		cancel()
		<-first
	})
}
