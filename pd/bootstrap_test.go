package pd

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestThreeStoresBecomeACluster(t *testing.T) {
	p := startOn(t, member.Client(t), Config{})
	c := open(t, p.Addr())
	stores := map[string]*fakeStore{}
	for _, dir := range []string{"a", "b"} {
		stores[dir], _ = startStore(t, []string{p.Addr()}, dir)
	}
	waittest.UntilNil(t, "two stores wait for the third", func() error {
		status, err := c.ClusterStatus(t.Context())
		if err != nil {
			return err
		}
		if len(status.Findings) == 1 && status.Phase == "waiting for stores" && status.StoresUp == 2 &&
			status.Findings[0] == "waiting for stores: 2 of 3 have registered: start 1 more (miruvor-kvnode)" {
			return nil
		}
		return fmt.Errorf("status is %v", status)
	})
	stores["c"], _ = startStore(t, []string{p.Addr()}, "c")
	status := waitRunning(t, c, 16)
	if status.StoresUp != 3 || len(status.Findings) > 0 || status.Settings.ReplicationFactor != 3 || status.PdLeader != p.Addr() {
		t.Errorf("status is %v", status)
	}
	checkShards(t, c, 16, stores)

	// A fourth store is registered and stays empty.
	stores["d"], _ = startStore(t, []string{p.Addr()}, "d")
	waittest.UntilNil(t, "everybody knows the fourth store", func() error {
		for dir, s := range stores {
			if at := s.knows("d"); at != "d:7600" {
				return fmt.Errorf("%s knows %s", dir, at)
			}
		}
		return nil
	})
	listed, err := c.ListStores(slowCall(t))
	if err != nil || len(listed.Stores) != 4 {
		t.Fatalf("stores %v: %v", listed, err)
	}
	for _, s := range listed.Stores {
		if want := map[uint64]uint32{1: 16, 2: 16, 3: 16, 4: 0}[s.Store.Id]; s.Replicas != want {
			t.Errorf("store %d has %d replicas, not %d", s.Store.Id, s.Replicas, want)
		}
	}
}

// A store registers and never returns, for example after a restart with another directory. The
// first shards must not wait for it.
func TestALostStoreDoesNotBlockBootstrap(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{timing: cluster.DefaultTiming})
	_, stop := startStore(t, []string{p.Addr()}, "wrong")
	c := open(t, p.Addr())
	waittest.UntilNil(t, "it has registered", func() error {
		if listed, err := c.ListStores(t.Context()); err != nil || len(listed.Stores) != 1 {
			return fmt.Errorf("%v, %v", listed, err)
		}
		return nil
	})
	stop()
	for _, dir := range []string{"a", "b", "c"} {
		startStore(t, []string{p.Addr()}, dir)
	}
	waitRunning(t, c, 16)
}

// The requested shards fit on four stores, but not on three.
func TestBootstrapRespectsReplicaLimits(t *testing.T) {
	p := startOn(t, member.Client(t), Config{Shards: 8})
	c := open(t, p.Addr())
	for _, dir := range []string{"a", "b", "c"} {
		startLimitedStore(t, p.Addr(), dir, 6)
	}
	waittest.UntilNil(t, "it is said", func() error {
		status, err := c.ClusterStatus(t.Context())
		if err != nil || len(status.Findings) != 1 || !strings.Contains(status.Findings[0], "8 replicas on a store, and stores 1, 2 and 3 will not take so many") {
			return fmt.Errorf("%v, %v", status, err)
		}
		return nil
	})
	startLimitedStore(t, p.Addr(), "d", 6)
	waitRunning(t, c, 8)
}

// checkShards holds the shards against what must be true of a young cluster.
func checkShards(t *testing.T, c *client.Client, n int, stores map[string]*fakeStore) {
	t.Helper()
	listed, err := c.ListShards(slowCall(t))
	if err != nil || len(listed.Shards) != n {
		t.Fatalf("%d shards: %v", len(listed.GetShards()), err)
	}
	var pieces []partition.Piece
	first := map[uint64]int{}
	for i, s := range listed.Shards {
		if s.Shard.Id != uint64(i+1) || s.Shard.Generation != 1 || len(s.Shard.Formation.Members) != 3 || len(s.Replicas) != 3 {
			t.Errorf("shard %d is %v", i+1, s)
		}
		r := s.Shard.Range
		pieces = append(pieces, partition.Piece{
			Shard: ident.ShardID(s.Shard.Id), Range: partition.Range{First: partition.Hash(r.First), Last: partition.Hash(r.Last)},
		})
		first[s.Shard.Stores[0]]++
		for _, m := range s.Shard.Formation.Members {
			for _, store := range stores {
				if store.id() == m.Store && store.names[s.Shard.Id] != m.Id {
					t.Errorf("shard %d was formed with %v, store %d had reserved %v", s.Shard.Id,
						ident.PeerID(m.Id), m.Store, ident.PeerID(store.names[s.Shard.Id]))
				}
			}
		}
	}
	if _, err := partition.NewTable(pieces); err != nil {
		t.Error(err)
	}
	for store, n := range first {
		if n < len(listed.Shards)/3 || n > len(listed.Shards)/3+1 {
			t.Errorf("store %d comes first in %d shards", store, n)
		}
	}
}

// The driver crashes before or after each of its writes to etcd. The next driver completes the
// bootstrap.
func TestBootstrapSurvivesACrashAtEveryWrite(t *testing.T) {
	slowtest.Skip(t)
	for _, takesEffect := range []bool{false, true} {
		for n, last := 1, false; !last; n++ {
			name := fmt.Sprintf("write %d, takes effect %v", n, takesEffect)
			t.Run(name, func(t *testing.T) { last = dieAtWrite(t, n, takesEffect) })
			if t.Failed() {
				return
			}
			if last && n < 9 { // election, cluster, 3 stores, plan, 2 chunks, mark, forming
				t.Errorf("the bootstrap took %d writes only: something was not interrupted", n-1)
			}
		}
	}
}

// dieAtWrite reports whether the bootstrap was over before the n-th write.
func dieAtWrite(t *testing.T, n int, takesEffect bool) (over bool) {
	const shards = 70 // more than one chunk
	addr := etcdtest.FreeAddrs(t, 1)[0]
	config := Config{Addr: addr, Shards: shards}
	etcd := member.Client(t)
	m := doom(etcd, n, takesEffect)
	doomed := startOn(t, etcd, config)
	stores := map[string]*fakeStore{}
	for _, dir := range []string{"a", "b", "c"} {
		stores[dir], _ = startStore(t, []string{addr}, dir)
	}
	c := open(t, addr)
	running := make(chan struct{})
	go func() {
		defer close(running)
		for t.Context().Err() == nil {
			if status, err := c.ClusterStatus(t.Context()); err == nil && status.ShardsFullyReplicated == shards {
				return
			}
		}
	}()
	select {
	case <-m.dead:
	case <-running:
		over = true
	}
	m.kill()
	doomed.stop(t)

	startOn(t, member.Client(t), config)
	waitRunning(t, c, shards)
	checkShards(t, c, shards, stores)
	for _, s := range stores {
		if s.id() > 3 {
			t.Errorf("a store id was wasted: %d", s.id())
		}
	}
	return over
}

// The driver must find out whether the write took effect, and continue.
func TestALeaderSurvivesALostEtcdResponse(t *testing.T) {
	for n := 1; n <= 10; n++ {
		t.Run(fmt.Sprintf("write %d", n), func(t *testing.T) {
			etcd := member.Client(t)
			doom(etcd, n, true).once = true
			p := startOn(t, etcd, Config{InitialStores: 2, Shards: 2})
			for _, dir := range []string{"a", "b"} {
				startStore(t, []string{p.Addr()}, dir)
			}
			c := open(t, p.Addr())
			waitRunning(t, c, 2)
			if stores, err := c.ListStores(slowCall(t)); err != nil || len(stores.Stores) != 2 {
				t.Errorf("stores %v: %v", stores, err)
			}
		})
	}
}

func TestAStoreMayRestartBetweenReserveAndForm(t *testing.T) {
	p := startOn(t, member.Client(t), Config{InitialStores: 2, Shards: 4})
	a, stopA := startStore(t, []string{p.Addr()}, "a")
	b, stopB := startStore(t, []string{p.Addr()}, "b")
	b.setIdle(true)
	waittest.UntilNil(t, "a has named its replicas, b was told to often", func() error {
		if a.named() < 4 || b.instructed("reserve") < 12 {
			return fmt.Errorf("%d IDs, %d instructions", a.named(), b.instructed("reserve"))
		}
		return nil
	})
	stopA()
	stopB()
	b.setIdle(false)
	a.restart()
	b.restart()
	c := open(t, p.Addr())
	waitRunning(t, c, 4)
	listed, err := c.ListShards(slowCall(t), 2)
	if err != nil || len(listed.Shards) != 1 {
		t.Fatalf("asked for shard 2, got %v: %v", listed, err)
	}
}

// An embedded etcd, killed and started again with the same configuration.
func TestADriverRestartsFromItsDataDirectory(t *testing.T) {
	addrs := etcdtest.FreeAddrs(t, 4)
	config := Config{
		DataDir: t.TempDir(), Addr: addrs[0], EtcdClientAddr: addrs[1], EtcdPeerAddr: addrs[2], MetricsAddr: addrs[3],
		InitialStores: 1, Shards: 2,
	}
	first := startEmbedded(t, config)
	c := open(t, addrs[0])
	startStore(t, []string{addrs[0]}, "a")
	before := waitRunning(t, c, 2)
	first.kill()

	began := time.Now()
	startEmbedded(t, config)
	after := waitRunning(t, c, 2)
	t.Logf("the cluster is seen running %v after the restart", time.Since(began).Round(time.Millisecond))
	if after.Cluster != before.Cluster {
		t.Errorf("cluster %x became %x", before.Cluster, after.Cluster)
	}
	startStore(t, []string{addrs[0]}, "b")
	waittest.UntilNil(t, "a new store gets a new id", func() error {
		listed, err := c.ListStores(t.Context())
		if err != nil || len(listed.Stores) != 2 || listed.Stores[1].Store.Id != 2 {
			return fmt.Errorf("%v, %v", listed, err)
		}
		return nil
	})
}

// The cluster survives the replacement of its driver.
func TestAnExternalEtcdPreservesTheCluster(t *testing.T) {
	config := Config{EtcdEndpoints: []string{etcdtest.Endpoint(t)}, Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 4}
	first := startOn(t, nil, config)
	c := open(t, config.Addr)
	stores := map[string]*fakeStore{}
	for _, dir := range []string{"a", "b", "c"} {
		stores[dir], _ = startStore(t, []string{config.Addr}, dir)
	}
	before := waitRunning(t, c, 4)
	checkShards(t, c, 4, stores)
	waitReady(t, first)
	first.stop(t)

	startOn(t, nil, config)
	if after := waitRunning(t, c, 4); after.Cluster != before.Cluster {
		t.Errorf("cluster %x became %x", before.Cluster, after.Cluster)
	}
}

var _ pdpb.PDServer = (*service)(nil)

// An initial store is lost after the shards are planned and before it reports any replica ID.
func TestShardsFormAfterALostInitialStoreIsRemoved(t *testing.T) {
	p := startOn(t, member.Client(t), Config{Shards: 2, InitialStores: 3, timing: hurried})
	lost, stop := startStore(t, []string{p.Addr()}, "c")
	lost.setIdle(true)
	for _, dir := range []string{"a", "b"} {
		startStore(t, []string{p.Addr()}, dir)
	}
	waittest.UntilNil(t, "the shards are planned", func() error {
		if lost.instructed("reserve") == 0 {
			return fmt.Errorf("store %d has no instructions", lost.id())
		}
		return nil
	})
	stop()
	c := open(t, p.Addr())
	waittest.UntilNil(t, "the store is removed", func() error {
		_, err := c.Placement().SteerStore(t.Context(), &pdpb.SteerStoreRequest{Store: lost.id(), Action: pdpb.StoreAction_STORE_ACTION_REMOVE})
		return err
	})
	waittest.UntilNil(t, "the shards run on the others", func() error {
		listed, err := c.ListShards(t.Context())
		if err != nil {
			return err
		}
		for _, s := range listed.Shards {
			if s.Route.Leader == 0 || len(s.Shard.Stores) != 2 || slices.Contains(s.Shard.Stores, lost.id()) {
				return fmt.Errorf("%v", s.Shard)
			}
		}
		return nil
	})
}
