package router_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// BenchmarkGet measures the way client, router, store and back over two real
// connections on the loopback, with stores that answer at once. All three share
// the cores of this process.
func BenchmarkGet(b *testing.B) {
	value := make([]byte, 100)
	benchmarkCall(b, func() *kvpb.Response {
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: value}}}
	}, func(kv *client.Client, key []byte) error {
		_, _, err := kv.Get(context.Background(), key)
		return err
	})
}

// BenchmarkPut measures the same path for writes.
func BenchmarkPut(b *testing.B) {
	value := make([]byte, 100)
	benchmarkCall(b, func() *kvpb.Response {
		return &kvpb.Response{Answer: &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true, Version: 1}}}
	}, func(kv *client.Client, key []byte) error {
		_, err := kv.Put(context.Background(), key, value)
		return err
	})
}

func benchmarkCall(b *testing.B, answer func() *kvpb.Response, call func(kv *client.Client, key []byte) error) {
	for _, callers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			h := livetest.Open(b, 16, router.Config{})
			h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
				return answer(), true
			})
			kv, err := client.Open(context.Background(), h.Router.Addr(), client.Options{})
			if err != nil {
				b.Fatal(err)
			}
			defer kv.Close()
			before := h.Messages()
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for i := range callers {
				wg.Go(func() {
					key := fmt.Appendf(nil, "key%d", i)
					for left.Add(-1) >= 0 {
						if err := call(kv, key); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/float64(h.Messages()-before), "requests/message")
		})
	}
}
