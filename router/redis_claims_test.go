package router_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// addRouterWithoutRedis starts a third router, which serves only gRPC.
func addRouterWithoutRedis(t *testing.T, two *livetest.TwoRouters) kvpb.KVClient {
	r, err := router.New(router.Config{
		Placement: two.Placement, Addr: "127.0.0.1:0", MetricsAddr: "127.0.0.1:0", RedisAddr: router.Off, HTTPAddr: router.Off,
		DefaultTimeout: time.Minute, MaxQueueDelay: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(t.Context()) })
	t.Cleanup(running.Wait)
	conn, err := grpc.NewClient(r.Addr(), callstream.DialOptions(insecure.NewCredentials())...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	two.AwaitRouters(3)
	waittest.Until(t, "the router is ready", func() bool { return r.Ready() == nil })
	return kvpb.NewKVClient(conn)
}

func TestAScriptCommitsBesideGRPCWritesThroughAnyRouter(t *testing.T) {
	const slowIncrement = "redis.call('incr', KEYS[1]) local began = os.clock() while os.clock() < began + 0.1 do end return 1"
	two := livetest.OpenTwo(t, router.Config{DefaultTimeout: time.Minute})
	c := two.Redis(two.A, "ann")
	for name, kv := range map[string]kvpb.KVClient{"the same router": two.A.KV, "another": two.B.KV, "one without Redis": addRouterWithoutRedis(t, two)} {
		var writer sync.WaitGroup
		writing, stop := context.WithCancel(t.Context())
		writer.Go(func() {
			for writing.Err() == nil {
				if _, err := kv.Put(two.As("ann"), &kvpb.PutRequest{Key: []byte("ann"), Value: []byte("7")}); err != nil {
					t.Errorf("a write through %s: %v", name, err)
					return
				}
			}
		})
		if got := c.Do("eval", slowIncrement, "1", "ann"); got != ":1\r\n" {
			t.Errorf("beside writes through %s: %q", name, got)
		}
		stop()
		writer.Wait()
	}
}
