package etcd_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// This test runs in real time, because the client's watcher waits for a global channel.
func TestEtcdsClientLeavesAFullRouterWithAllItsWatches(t *testing.T) {
	for name, c := range map[string]struct {
		full  router.Config
		pause time.Duration // before the client gets a new stream
	}{"watches": {router.Config{MaxWatches: 8}, time.Second}, "connections": {router.Config{EtcdMaxClients: 1}, 0}} {
		t.Run(name, func(t *testing.T) {
			const watches = 20
			p := openPort(t, c.full)
			p.must(p.put("k", "takes a connection"))
			var streams atomic.Int64
			count := func(ctx context.Context, d *grpc.StreamDesc, to *grpc.ClientConn, m string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
				streams.Add(1)
				return open(ctx, d, to, m, o...)
			}
			client, err := clientv3.New(clientv3.Config{
				Endpoints: []string{p.Router.EtcdAddr()}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(count)},
			})
			p.must(err)
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			results, began := make(chan clientv3.WatchResponse, watches), time.Now()
			for range watches {
				go func() { results <- <-client.Watch(ctx, "k", clientv3.WithRev(3)) }()
			}
			waittest.Until(t, "the client has opened another stream", func() bool { return streams.Load() > 1 || len(results) > 0 })
			if len(results) > 0 || time.Since(began) < c.pause {
				t.Fatalf("at a full router, the client has lost %d watches and opened %d streams in %v", len(results), streams.Load(), time.Since(began))
			}

			placement := livetest.FixedPolicy{Placement: routertest.Placement{Cluster: p.Cluster}, Policy: policyWith(theEtcd())}
			other := servePort(t, p.Cluster, router.Config{Placement: placement})
			client.SetEndpoints(p.Router.EtcdAddr(), other.Router.EtcdAddr())
			p.must(other.put("k", "v"))
			for range watches {
				if r := <-results; len(r.Events) != 1 {
					t.Fatalf("a watch got %v: %v", r.Events, r.Err())
				}
			}
		})
	}
}

func TestTheTinyEventsOfAStoppedClientStayWithinTheChargeOfItsStreams(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const streams = 200
		p := openPort(t, router.Config{})
		var client nettest.Stoppable
		conn, err := grpc.NewClient("passthrough:///"+p.Router.EtcdAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Func(client.Dial).Option())
		p.must(err)
		defer conn.Close()
		for range streams {
			p.watch(conn, "k")
		}
		reading := p.watch(p.conn, "k")
		client.Stop()
		for i := range 500 {
			p.must(p.put("k", fmt.Sprint(i)))
			_, err := reading.Recv()
			p.must(err)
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
