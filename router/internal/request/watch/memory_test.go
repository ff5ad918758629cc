package watch_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openWithBuffers returns a router, and a function that returns what its watches are charged. The router follows the garbage
// collector, and so needs real time.
func openWithBuffers(t *testing.T, shards int, buffers memory.Size) (*livetest.Fixture, func() int64) {
	var c router.Config
	c.DivideMemory(2048 * memory.MiB)
	c.Memory.WatchBuffers = buffers
	h := livetest.Open(t, shards, c)
	return h, func() int64 {
		return int64(h.Metric(t, `miruvor_router_memory_used_bytes{budget="watches"}`) + h.Metric(t, `miruvor_router_memory_used_bytes{budget="watch_buffers"}`))
	}
}

// startMany returns a stream whose watches have all started.
func startMany(ctx context.Context, t *testing.T, h *livetest.Fixture, watches int, request func(i int) *kvpb.WatchRequest) *livetest.SharedStream {
	var starts []*kvpb.WatchControl
	for i := range watches {
		starts = append(starts, &kvpb.WatchControl{Id: uint64(i + 1), Start: request(i)})
	}
	s := h.OpenShared(ctx, t, starts...)
	for range watches {
		if _, err := s.Next(); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestAnIdleWatchIsChargedWhatItUses(t *testing.T) {
	for name, c := range map[string]struct {
		request func(i int) *kvpb.WatchRequest
		most    int64
	}{
		"keys":      {func(i int) *kvpb.WatchRequest { return &kvpb.WatchRequest{Key: fmt.Appendf(nil, "%020d", i)} }, 2<<10 + 16},
		"prefixes":  {func(i int) *kvpb.WatchRequest { return &kvpb.WatchRequest{Prefix: fmt.Appendf(nil, "%020d", i)} }, 4 << 10},
		"long keys": {func(i int) *kvpb.WatchRequest { return &kvpb.WatchRequest{Key: fmt.Appendf(nil, "%01000d", i)} }, 10 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			const watches = 5000
			h, chargedNow := openWithBuffers(t, 16, 512*memory.MiB)
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			startMany(ctx, t, h, watches, c.request)
			waittest.Until(t, "the watches are idle", func() bool { return chargedNow() <= c.most*watches })
			charged := chargedNow() / watches
			used := heaptest.FreedBy(func() {
				leave()
				waittest.Until(t, "nothing is charged", func() bool { return chargedNow() == 0 })
			}) / watches
			if t.Log(used, "bytes, charged", charged); used > charged {
				t.Errorf("a watch uses %d bytes and is charged %d", used, charged)
			}
		})
	}
}

func TestWatchesThatFallBehindTakeTurnsWithinTheMemory(t *testing.T) {
	const watches, writes, buffers = 300, 10, memory.MiB
	const idle = int64(watches*memory.WatchBytes + memory.WatchStreamBytes)
	h, charged := openWithBuffers(t, 1, buffers)
	s := startMany(t.Context(), t, h, watches, func(int) *kvpb.WatchRequest { return &kvpb.WatchRequest{Key: []byte("k")} })
	goroutines := runtime.NumGoroutine()
	for range writes {
		h.Put(t, "k", strings.Repeat("v", 8<<10))
	}
	waittest.Until(t, "the backlog is charged", func() bool { return charged() > idle })
	for messages, changes := 0, 0; changes < watches*writes; messages++ {
		if messages%100 == 0 {
			if more, running := charged()-idle, runtime.NumGoroutine()-goroutines; more > int64(buffers) || running > watches/3 {
				t.Fatalf("the watches of a slow client are charged %d bytes more, and have %d goroutines", more, running)
			}
		}
		m, err := s.Recv()
		if err != nil {
			t.Fatalf("after %d changes: %v", changes, err)
		}
		changes += len(m.Changes)
	}
	waittest.Until(t, "the backlog is released", func() bool { return charged() == idle })
}

func TestTheTinyChangesOfAStoppedClientStayWithinTheChargeOfItsStreams(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const streams = 200
		h, request := livetest.Open(t, 1, router.Config{}), &kvpb.WatchRequest{Key: []byte("k")}
		var client nettest.Stoppable
		conn, err := grpc.NewClient("passthrough:///"+h.Router.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Func(client.Dial).Option())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for range streams {
			(&livetest.Fixture{KV: kvpb.NewKVClient(conn)}).Watch(t, request)
		}
		reading := h.Watch(t, request)
		client.Stop()
		for range 500 {
			h.Put(t, "k", "v")
			reading.Want("k=v")
		}
		used := heaptest.FreedBy(func() {
			conn.Close()
			time.Sleep(time.Minute) // in virtual time, until gRPC has dropped the connection
		}) / streams
		if t.Log(used, "bytes"); used > int64(memory.WatchStreamBytes) {
			t.Errorf("a stream holds %d bytes", used)
		}
	})
}
