package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A waiting request does not block later ones.
func TestStreamAnswersOutOfOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		release := make(chan struct{})
		var held atomic.Bool
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if string(r.GetGet().GetKey()) != "key1" {
				return nil, false
			}
			select {
			case <-release:
				return nil, false
			default:
				held.Store(true)
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "not yet")), true
			}
		})
		s := h.Stream(t)
		if err := s.Send(livetest.NumberedGets(1, 100)); err != nil {
			t.Fatal(err)
		}
		answers := livetest.CollectResponses(t, s, 99)
		synctest.Wait()
		if answers[1] != nil || !held.Load() {
			t.Fatal("the request that was held is answered")
		}
		close(release)
		if got := livetest.CollectResponses(t, s, 1)[1]; got.GetGet() == nil {
			t.Fatal(got)
		}
		_ = s.CloseSend()
		if _, err := s.Recv(); !errors.Is(err, io.EOF) {
			t.Fatalf("a stream whose client is done ends with %v", err)
		}
	})
}

func TestStreamRequestsFailIndependently(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		s := h.Stream(t)
		m := livetest.NumberedGets(1, 1)
		m.Requests = append(m.Requests,
			&kvpb.Request{Id: 2},
			&kvpb.Request{Id: 3, Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{}}},
			&kvpb.Request{Id: 4, Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{}}},
			&kvpb.Request{Id: 5, TimeoutMs: 1, Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("slow")}}},
			&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("no id")}}},
		)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return nil, string(r.GetGet().GetKey()) == "slow"
		})
		if err := s.Send(m); err != nil {
			t.Fatal(err)
		}
		answers := livetest.CollectResponses(t, s, 6)
		for id, want := range map[uint64]kvpb.Reason{
			0: kvpb.Reason_REASON_INVALID_ARGUMENT, 1: 0, 2: kvpb.Reason_REASON_INVALID_ARGUMENT,
			3: kvpb.Reason_REASON_INVALID_ARGUMENT, 4: kvpb.Reason_REASON_UNIMPLEMENTED, 5: kvpb.Reason_REASON_DEADLINE,
		} {
			if got := answers[id].GetError().GetReason(); got != want {
				t.Errorf("request %d: %v, want %v", id, answers[id], want)
			}
		}
	})
}

func TestLeaderlessShardDoesNotBlockAStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{MaxInflightPerStream: 100})
		keys := livetest.KeysOfStores(h, 2)
		h.Lead(h.ShardOf(keys[0]), 0)
		s := h.Stream(t)
		for id := range 200 {
			get := &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(keys[id/199])}} // the last one of the other shard
			if err := s.Send(&kvpb.Requests{Requests: []*kvpb.Request{{Id: uint64(id + 1), Call: get, TimeoutMs: 5000}}}); err != nil {
				t.Fatal(err)
			}
		}
		for began := time.Now(); ; {
			if answer := livetest.CollectResponses(t, s, 1)[200]; answer != nil {
				if took := time.Since(began); answer.GetGet() == nil || took > 3*time.Second {
					t.Errorf("after %v: %v", took, answer)
				}
				return
			}
		}
	})
}

// While the stores do not respond, the router stops reading from a client at its limit.
func TestStreamLimitsRequestsInFlight(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{MaxInflightPerStream: 50})
		var seen atomic.Int32
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			seen.Add(1)
			return nil, true
		})
		ctx, cancel := context.WithCancel(context.Background())
		s, err := h.KV.Stream(ctx)
		if err != nil {
			t.Fatal(err)
		}
		var client sync.WaitGroup
		var sent atomic.Int32
		client.Go(func() {
			for i := 0; s.Send(livetest.NumberedGets(1+i*100, 100)) == nil; i++ {
				sent.Add(100)
			}
		})
		synctest.Wait() // the client is held back
		if n := seen.Load(); n != 50 || sent.Load() <= 50 {
			t.Errorf("%d of %d requests are in flight, want 50", n, sent.Load())
		}
		cancel()
		client.Wait()
	})
}

// Large requests reach the byte limit long before the count limit.
func TestStreamLimitsBytesInFlight(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 16, router.Config{})
		var seen atomic.Int32
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			seen.Add(1)
			return nil, true
		})
		ctx, cancel := context.WithCancel(context.Background())
		s, err := h.KV.Stream(ctx)
		if err != nil {
			t.Fatal(err)
		}
		var client sync.WaitGroup
		var sent atomic.Int32
		client.Go(func() {
			for id := uint64(1); ; id++ {
				put := &kvpb.PutRequest{Key: fmt.Append(nil, "key", id), Value: make([]byte, 2<<20)}
				m := &kvpb.Requests{Requests: []*kvpb.Request{{Id: id, Call: &kvpb.Request_Put{Put: put}}}}
				if s.Send(m) != nil {
					return
				}
				sent.Add(1)
			}
		})
		synctest.Wait() // the client is held back
		if n := seen.Load(); n > 32 || sent.Load() <= 20 {
			t.Errorf("%d of %d requests of 2 MiB are in flight, 64 MiB are allowed", n, sent.Load())
		}
		cancel()
		client.Wait()
	})
}

func TestStreamLimitsUnreadResponses(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		// gRPC buffers two messages of at most 4 MiB. All answers together are below the
		// bound on bytes, so only the bound on requests can hold them back.
		const limit, buffered, requests = 8, 8, 30
		h := livetest.Open(t, 1, router.Config{MaxInflightPerStream: limit})
		value := make([]byte, 1<<20)
		var keys sync.Map // a retry counts once
		var reached atomic.Int32
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			key := string(r.GetGet().GetKey())
			if key == "barrier" {
				return nil, false
			}
			if _, again := keys.LoadOrStore(key, true); !again {
				reached.Add(1)
			}
			return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: value}}}, true
		})
		s := h.Stream(t)
		if err := s.Send(livetest.NumberedGets(1, requests)); err != nil {
			t.Fatal(err)
		}
		for read := 0; read < requests; {
			waittest.Until(t, "the free places are used", func() bool { return int(reached.Load()) >= min(requests, read+limit) })
			h.Get(t, "barrier") // reaches the store after the requests that have been started
			if n := int(reached.Load()); n > read+limit+buffered {
				t.Fatalf("%d requests reached the store, and the client has read %d answers", n, read)
			}
			m, err := s.Recv()
			if err != nil {
				t.Fatal(err)
			}
			read += len(m.Responses)
		}
	})
}
