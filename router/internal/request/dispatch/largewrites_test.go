package dispatch_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// The stores are too busy for large writes. Only a window of them is resent, small ones pass,
// and all arrive in the end.
func TestLargeWritesQueueWhileSmallOnesPass(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const callers, length = 40, 1000 << 10
		h := open(t, 2)
		room := int64(3 * len(h.Stores))
		var seen sync.Map
		var writes, attempts atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.SizeVT() < length {
				return apply(), true
			}
			if _, again := seen.LoadOrStore(r.Session.Sequence, true); !again {
				writes.Add(1)
			}
			attempts.Add(1)
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the log is full")), true
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var clients sync.WaitGroup
		began := time.Now()
		for range callers {
			clients.Go(func() {
				if _, err := h.kv.Put(ctx, &kvpb.PutRequest{Key: []byte("large"), Value: make([]byte, length)}); err != nil {
					t.Error(err)
				}
			})
		}
		waittest.Until(t, "writes are resent", func() bool { return attempts.Load() >= 2*callers })
		h.put(t, "small", "v")
		// A write gives up its room after 2 s.
		if n, most := writes.Load(), room*int64(1+time.Since(began)/(2*time.Second)); n > most {
			t.Errorf("%d large writes were sent, at most %d should be", n, most)
		}
		h.Play(nil)
		clients.Wait()
		if n := h.Applied("large"); n != callers {
			t.Errorf("safety violation: %d of %d writes were applied", n, callers)
		}
	})
}
