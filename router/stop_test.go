package router_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A stopping router answers requests in flight, announces the shutdown, refuses new requests
// and exits in time.
func TestGracefulStop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const patience = 20 * time.Second // of the router, with what does not end
		h := livetest.Open(t, 4, router.Config{StopTimeout: patience})
		release := make(chan struct{})
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			<-release
			return nil, false
		})
		s := h.Stream(t)
		if err := s.Send(livetest.NumberedGets(1, 1)); err != nil {
			t.Fatal(err)
		}
		waittest.Until(t, "the request arrived", func() bool { return h.Asked(1)+h.Asked(2)+h.Asked(3) > 0 })
		stopped := make(chan error, 1)
		began := time.Now()
		go func() { stopped <- h.Stop() }()

		if got := livetest.CollectResponses(t, s, 1)[0]; got.GetError().GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
			t.Fatalf("no shutdown notice: %v", got)
		}
		if err := s.Send(livetest.NumberedGets(2, 1)); err != nil {
			t.Fatal(err)
		}
		if got := livetest.CollectResponses(t, s, 1)[2]; got.GetError().GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
			t.Fatalf("what comes too late: %v", got)
		}
		close(release)
		if got := livetest.CollectResponses(t, s, 1)[1]; got.GetGet() == nil {
			t.Fatalf("what was in flight: %v", got)
		}
		if err := <-stopped; err != nil || time.Since(began) >= patience {
			t.Fatalf("stopped with %v after %v", err, time.Since(began))
		}
	})
}

// Requests that never end do not keep a router from stopping.
func TestStopIsBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{StopTimeout: 200 * time.Millisecond})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
		s := h.Stream(t)
		if err := s.Send(livetest.NumberedGets(1, 1)); err != nil {
			t.Fatal(err)
		}
		waittest.Until(t, "the request arrived", func() bool { return h.Asked(1) > 0 })
		began := time.Now()
		if err := h.Stop(); err != nil || time.Since(began) > 3*time.Second {
			t.Fatalf("stopped with %v after %v", err, time.Since(began))
		}
	})
}
