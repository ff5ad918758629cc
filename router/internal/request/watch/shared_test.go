package watch_test

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestWatchesBehaveAlikeOnASharedStream(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"selection": TestAWatchGetsTheChangesOfItsKeysOnly, "token": TestATokenResumesAtAnotherRouter,
		"state": TestTheStateAndTheChangesAddUpWhileKeysAreWritten, "large value": TestALargeValueIsSentUnlessItWasReplaced,
		"refusals": TestBadWatchesAreRefusedWithTheRemedy, "revocation": TestAWatchEndsWhenItsRightIsRevoked,
		"split": TestAWatchFollowsAParentThatReturnsAndSplitsAgain, "quota": TestAUserAtItsQuotaLeavesWatchesForOthers,
		"commits": TestAWatchGetsEachCommitWithAllItsValues, "large commits": TestLargeCommitsOfSeveralShardsDoNotMix,
	} {
		t.Run(name, test)
	}
}

func TestAWatchThatIsNotAcknowledgedStopsAloneOnItsStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		s := h.OpenShared(t.Context(), t,
			&kvpb.WatchControl{Id: 1, Start: &kvpb.WatchRequest{Prefix: []byte("k")}}, &kvpb.WatchControl{Id: 2, Start: &kvpb.WatchRequest{}})
		var bytes, changes [3]int
		for bytes[1] == 0 || bytes[2] == 0 {
			m, err := s.Next()
			if err != nil {
				t.Fatal(err)
			}
			bytes[m.Id] += m.Response.SizeVT()
		}
		all := len(h.PutMany(t, "k", 5000, strings.Repeat("v", 250)))
		readUntilAll := func(acknowledged uint64) {
			for changes[acknowledged] < all {
				m, err := s.Next()
				if err != nil {
					t.Fatal(err)
				}
				bytes[m.Id] += m.Response.SizeVT()
				changes[m.Id] += len(m.Response.Changes)
				read := &kvpb.WatchControl{Id: acknowledged, ReadBytes: uint32(bytes[acknowledged])}
				bytes[acknowledged] = 0
				s.Wire.Send(&kvpb.WatchesRequest{Controls: []*kvpb.WatchControl{read}})
			}
		}
		readUntilAll(2)
		if limit := kvpb.WatchWindowBytes + 80<<10; bytes[1] > limit {
			t.Fatalf("%d bytes were sent without an acknowledgement, want at most %d", bytes[1], limit)
		}
		s.Wire.Send(&kvpb.WatchesRequest{Controls: []*kvpb.WatchControl{{Id: 1, ReadBytes: uint32(bytes[1])}}})
		bytes[1] = 0
		readUntilAll(1)
	})
}

func TestASharedStreamEndsAtARepeatedID(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		start := &kvpb.WatchControl{Id: 1, Start: &kvpb.WatchRequest{}}
		w := &livetest.Watch{T: t, Stream: h.OpenShared(t.Context(), t, start, start)}
		w.WantEnd(kvpb.Reason_REASON_INVALID_ARGUMENT, "upwards")
		waittest.Until(t, "the watch has ended", func() bool { return h.Metric(t, "miruvor_router_watches") == 0 })
	})
}

func TestIdleWatchesOfAStreamHaveNoGoroutinesAndEndWithIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const watches = 1000
		h := livetest.Open(t, 2, router.Config{MaxWatches: watches})
		var starts []*kvpb.WatchControl
		for id := range uint64(watches) {
			starts = append(starts, &kvpb.WatchControl{Id: id + 1, Start: &kvpb.WatchRequest{Key: []byte("k")}})
		}
		before := runtime.NumGoroutine()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s := h.OpenShared(ctx, t, starts...)
		for range watches {
			if _, err := s.Next(); err != nil {
				t.Fatal(err)
			}
		}
		waittest.Until(t, "the goroutines have ended", func() bool { return runtime.NumGoroutine() < before+watches/10 })

		h.Put(t, "k", strings.Repeat("v", 100<<10))
		waittest.Until(t, "unread values are charged", func() bool { return h.ChargedBytes(t) > 0 })
		cancel()
		waittest.Until(t, "nothing is left", func() bool {
			runtime.GC() // frees what gRPC had queued
			return h.Metric(t, "miruvor_router_watches") == 0 && h.ChargedBytes(t) == 0
		})
	})
}

func TestTheWatchesOfAClientDoNotWaitForEachOther(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		kv := h.Client(t, client.Options{})
		begin := func() (await func(client.EventKind, int), stop func()) {
			next, stop := iter.Pull2(kv.Watch(t.Context(), client.Watch{}))
			await = func(kind client.EventKind, n int) {
				for n > 0 {
					e, err, _ := next()
					if err != nil {
						t.Fatal(err)
					}
					if e.Kind == kind {
						n--
					}
				}
			}
			await(client.EventReady, 1)
			return await, stop
		}
		slow, stopSlow := begin()
		defer stopSlow()
		quick, stopQuick := begin()
		const rounds, keys = 4, 5000 // more than the windows of gRPC
		for round := range rounds {
			h.PutMany(t, fmt.Sprint(round), keys, strings.Repeat("v", 250))
			quick(client.EventPut, keys)
		}
		stopQuick()
		waittest.Until(t, "one watch has ended", func() bool { return h.Metric(t, "miruvor_router_watches") == 1 })
		slow(client.EventPut, rounds*keys)
	})
}

func TestAWatchAtItsWindowDoesNotDelayTheRoutersStop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{StopTimeout: time.Hour})
		s := h.OpenShared(livetest.Within(t, 10*time.Second), t, &kvpb.WatchControl{Id: 1, Start: &kvpb.WatchRequest{}})
		if _, err := s.Next(); err != nil {
			t.Fatal(err)
		}
		h.Put(t, "k", strings.Repeat("v", kvpb.WatchWindowBytes))
		if _, err := s.Next(); err != nil {
			t.Fatal(err)
		}
		var stopped sync.WaitGroup
		defer stopped.Wait()
		stopped.Go(func() { h.Stop() })
		if _, err := s.Next(); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
			t.Errorf("the watch ended with %v", err)
		}
	})
}
