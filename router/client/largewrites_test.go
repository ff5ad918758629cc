package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// The router never answers large writes. Those that were not sent are known to have had no effect.
func TestLargeWritesWaitInTheClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const callers, room = 60, 16
		f, value := start(t, newData()), make([]byte, 1000<<10)
		var arrived, unknown atomic.Int64
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			large := r.SizeVT() > len(value)
			if large {
				arrived.Add(1)
			}
			return nil, large
		})
		c := open(t, client.Options{Timeout: time.Minute}, f)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var writers sync.WaitGroup
		for range callers {
			writers.Go(func() {
				if _, err := c.Put(ctx, []byte("large"), value); errors.Is(err, client.ErrUnknown) {
					unknown.Add(1)
				} else if !errors.Is(err, context.Canceled) {
					t.Errorf("a canceled write: %v", err)
				}
			})
		}
		waittest.Until(t, "the window is full", func() bool { return arrived.Load() >= room })
		if _, err := c.Put(ctx, []byte("small"), nil); err != nil {
			t.Error(err)
		}
		cancel()
		writers.Wait()
		if arrived.Load() != room || unknown.Load() != room {
			t.Errorf("%d writes arrived and %d have an unknown outcome, want %d", arrived.Load(), unknown.Load(), room)
		}
	})
}
