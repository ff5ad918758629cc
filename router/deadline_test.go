package router_test

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestDeadlines(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{DefaultTimeout: 100 * time.Millisecond})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
		began := time.Now()
		_, err := h.KV.Put(context.Background(), &kvpb.PutRequest{Key: []byte("k")})
		if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE_PASSED || time.Since(began) > 100*time.Millisecond {
			t.Errorf("a write without a deadline that got no response: %v after %v", err, time.Since(began))
		}
		// The client's own deadline counts, if it set one.
		_, err = h.KV.Put(livetest.Within(t, 300*time.Millisecond), &kvpb.PutRequest{Key: []byte("k")})
		if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE_PASSED || d.Kind != kvpb.Kind_KIND_UNKNOWN {
			t.Errorf("a write that got no response: %v", err)
		}
		_, err = h.KV.Get(livetest.Within(t, 300*time.Millisecond), &kvpb.GetRequest{Key: []byte("k")})
		if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE || d.Kind != kvpb.Kind_KIND_REFUSED {
			t.Errorf("a read that got no response: %v", err)
		}
	})
}
