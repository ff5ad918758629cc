package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

func TestEndToEndEtcdWatchesOutlastTheLossOfARouter(t *testing.T) {
	const clients, keysPerTxn = 100, 100
	watches := 200_000
	if testing.Short() {
		watches = 10_000
	}
	c := planCluster(t, 3, 1)
	routers := []*process{c.router, newRouter(t, t.TempDir()+"/router", c.pd.addr), newRouter(t, t.TempDir()+"/router", c.pd.addr)}
	var endpoints []string
	for _, r := range routers {
		endpoints = append(endpoints, planner(t).NewAddr())
		r.spec.Args = append(r.spec.Args, "--etcd-addr="+endpoints[len(endpoints)-1], "--etcd-namespace=tenant", "--memory=2GiB")
	}
	c.begin()
	c.ctl("namespace", "create", "tenant", "--etcd")
	routers[1].start()
	routers[2].start()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for _, endpoint := range endpoints {
		client := dialEtcd(t, endpoint)
		eventuallyReady(t, time.Minute, "a router", func() error { _, err := client.Get(ctx, "k"); return err })
	}

	key := func(i int) string { return fmt.Sprintf("/registry/secrets/tenant/%07d", i) }
	events := make([]clientv3.WatchChan, watches)
	var creating errgroup.Group
	for first := range clients {
		// Each client learns of the other routers later, so that all three get watches.
		client := dialEtcd(t, endpoints[first%len(endpoints)])
		creating.Go(func() error {
			for i := first; i < watches; i += clients {
				events[i] = client.Watch(ctx, key(i))
			}
			client.SetEndpoints(endpoints...)
			return ctx.Err()
		})
	}
	expectNoError(t, creating.Wait())
	logWatches(t, routers)

	routers[2].kill()
	writer := dialEtcd(t, endpoints[0])
	for first := 0; first < watches; first += keysPerTxn {
		var puts []clientv3.Op
		for i := range keysPerTxn {
			puts = append(puts, clientv3.OpPut(key(first+i), "v"))
		}
		eventually(t, time.Minute, "a write", func() error { _, err := writer.Txn(ctx).Then(puts...).Commit(); return err })
	}
	for i, watch := range events {
		if r := <-watch; len(r.Events) == 0 || string(r.Events[0].Kv.Key) != key(i) {
			t.Fatalf("the watch of %s gets %v: %v, %v", key(i), r.Events, r.Err(), ctx.Err())
		}
	}
	if open := logWatches(t, routers[:2]); open != watches {
		t.Errorf("the routers that are left have %d watches of %d", open, watches)
	}
}

func dialEtcd(t *testing.T, endpoint string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	expectNoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// logWatches returns how many watches of etcd's API some routers have.
func logWatches(t *testing.T, routers []*process) (sum int) {
	for _, r := range routers {
		open := int(r.metric(t, "miruvor_router_etcd_watches", ""))
		sum += open
		t.Logf("a router has %d watches, which are charged %.0f MiB; its peak is %d MiB, and it has read %.0f old pages", open,
			r.metric(t, "miruvor_router_memory_used_bytes", `budget="etcd_watch`)/(1<<20), r.peakResidentBytes()>>20,
			r.metric(t, "miruvor_router_etcd_watch_old_pages_total", ""))
	}
	return sum
}
