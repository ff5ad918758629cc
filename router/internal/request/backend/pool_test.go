package backend_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/routertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// owner waits for a call.
type owner chan *callstream.Call

func (o owner) Settled(c *callstream.Call) { o <- c }

func put(c *routertest.Cluster, key string, to owner) *callstream.Call {
	call := &callstream.Call{Deadline: time.Now().Add(time.Minute), Owner: to}
	call.Request.Target = &kvpb.Target{Shard: uint64(c.ShardOf(key)), Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	call.Request.Call = &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(key)}}
	return call
}

func newPool(t *testing.T, c backend.Config) *backend.Pool {
	t.Helper()
	p, err := backend.NewPool(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Calls over several streams are batched, and each gets its own response.
func TestCallsAreBatched(t *testing.T) {
	for _, streams := range []int{1, 4} {
		c := routertest.New(t, 1, 8)
		var mu sync.Mutex
		messages, calls := 0, 0
		queued, release := context.WithCancel(t.Context())
		defer release()
		p := newPool(t, backend.Config{Streams: streams, Sent: func(n int) {
			<-queued.Done() // or a quick writer could send each call alone
			mu.Lock()
			defer mu.Unlock()
			messages++
			calls += n
		}})
		to := make(owner, 1000)
		for i := range 1000 {
			if err := p.Send(1, c.Stores[0].Addr, put(c, fmt.Sprint("key", i), to)); err != nil {
				t.Fatal(err)
			}
		}
		release()
		for range 1000 {
			if call := <-to; call.Fate != callstream.Answered || !call.Response.GetPut().GetApplied() {
				t.Fatalf("%v %v %v", call.Fate, call.Response, call.Cause)
			}
		}
		waittest.Until(t, "all are counted", func() bool { // which may be after they were answered
			mu.Lock()
			defer mu.Unlock()
			return calls == 1000
		})
		if messages > 500 {
			t.Errorf("%d streams: 1000 calls in %d messages", streams, messages)
		}
	}
}

// A moved store is reached at its new address. A removed store's streams are closed and its
// pending calls complete.
func TestStoresMoveAndLeave(t *testing.T) {
	c := routertest.New(t, 2, 1)
	p := newPool(t, backend.Config{})
	to := make(owner, 10)
	c.Play(func(store ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return nil, store == 1
	})
	if err := p.Send(1, c.Stores[0].Addr, put(c, "k", to)); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the call arrived", func() bool { return c.Asked(1) == 1 })
	// "Store 1" is now where store 2 listens.
	c.Lead(1, 2)
	if err := p.Send(1, c.Stores[1].Addr, put(c, "k", to)); err != nil {
		t.Fatal(err)
	}
	fates := map[callstream.Fate]int{}
	for range 2 {
		fates[(<-to).Fate]++
	}
	if fates[callstream.Lost] != 1 || fates[callstream.Answered] != 1 {
		t.Fatalf("%v", fates)
	}
	c.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
	if err := p.Send(1, c.Stores[1].Addr, put(c, "k", to)); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the call arrived", func() bool { return c.Asked(2) == 2 })
	p.Keep(nil)
	if call := <-to; call.Fate != callstream.Lost {
		t.Fatalf("fate %v", call.Fate)
	}
}

func TestErrors(t *testing.T) {
	c := routertest.New(t, 1, 1)
	p := newPool(t, backend.Config{})
	to := make(owner, 1)
	if err := p.Send(9, "", put(c, "k", to)); err == nil {
		t.Error("sent to nowhere")
	}
	if err := p.Err(9); err != nil {
		t.Errorf("a store never asked: %v", err)
	}
	c.Stores[0].Kill()
	if err := p.Send(1, c.Stores[0].Addr, put(c, "k", to)); err == nil {
		if call := <-to; call.Fate != callstream.Unsent {
			t.Errorf("fate %v", call.Fate)
		}
	}
	down := (*callstream.DownError)(nil)
	if err := p.Err(1); !errors.As(err, &down) {
		t.Errorf("a dead store: %v", err)
	}
	p.Close()
	if err := p.Send(1, c.Stores[0].Addr, put(c, "k", to)); !errors.Is(err, callstream.ErrClosed) {
		t.Errorf("a closed pool: %v", err)
	}
	for _, bad := range []backend.Config{{Streams: 5}, {Streams: -1}, {MaxInflight: -1}} {
		if _, err := backend.NewPool(bad); err == nil {
			t.Errorf("%+v passed", bad)
		}
	}
}
