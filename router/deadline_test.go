package router_test

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestDeadlines(t *testing.T) {
	h := livetest.Open(t, 1, router.Config{DefaultTimeout: 100 * time.Millisecond})
	h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
	began := time.Now()
	_, err := h.KV.Put(context.Background(), &kvpb.PutRequest{Key: []byte("k")})
	if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE_PASSED || time.Since(began) > 3*time.Second {
		t.Errorf("a write without a deadline that got no response: %v after %v", err, time.Since(began))
	}
	// The client's own deadline counts, if it set one.
	err = inTime(t, func() error {
		_, err := h.KV.Put(livetest.Within(t, 300*time.Millisecond), &kvpb.PutRequest{Key: []byte("k")})
		return err
	})
	if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE_PASSED || d.Kind != kvpb.Kind_KIND_UNKNOWN {
		t.Errorf("a write that got no response: %v", err)
	}
	err = inTime(t, func() error {
		_, err := h.KV.Get(livetest.Within(t, 300*time.Millisecond), &kvpb.GetRequest{Key: []byte("k")})
		return err
	})
	if d := kvpb.DetailOf(err); d.GetReason() != kvpb.Reason_REASON_DEADLINE || d.Kind != kvpb.Kind_KIND_REFUSED {
		t.Errorf("a read that got no response: %v", err)
	}
}

// inTime returns the router's own answer to a call that has a deadline. The
// router gives it a tenth of the time before, 50 ms at most; where it reaches
// the client later than that, the client's own clock spoke first, and the call
// is made again.
func inTime(t *testing.T, call func() error) error {
	t.Helper()
	for range 20 {
		if err := call(); err == nil || kvpb.DetailOf(err) != nil {
			return err
		}
	}
	t.Fatal("in 20 calls the router's answer never came before the deadline")
	return nil
}
