package memory

import "testing"

func TestARoutersCeilingAndCachesFitItsMemory(t *testing.T) {
	for total := MinRouter; total < 1<<40; total += total / 37 {
		var r Router
		p := r.Divide(total)
		if held := r.ceiling + r.WatchRing + RedisCachesOf(int64(r.Redis)).total(); p.Total() > total || held > p.Go-p.Go/8 {
			t.Fatalf("%v are divided into %+v", total, p)
		}
		// No default takes more than a quarter of the memory.
		if total >= 512*MiB && r.ceiling-r.reserved() < total/4 {
			t.Fatalf("with %v some budget cannot fill even alone: %+v", total, p)
		}
	}
}

func TestEtcdsAPITakesItsMemoryFromRedisUnlessItOvercommits(t *testing.T) {
	for total := MinRouter; total < 1<<40; total += total / 37 {
		off, on, over := Router{}, Router{Etcd: true}, Router{Etcd: true, EtcdOvercommits: true}
		off.Divide(total)
		over.Divide(total)
		if p := on.Divide(total); p.Total() > total || over.Redis != off.Redis {
			t.Fatalf("%v are divided into %+v; Redis has %v, and %v without the port", total, p, over.Redis, off.Redis)
		}
	}
}

func TestTheFlagsOfARouterWinOverItsCeiling(t *testing.T) {
	const total = 512 * MiB
	r := Router{Redis: 400 * MiB}
	if p := r.Divide(total); r.ceiling-r.reserved() < r.Redis || p.Total() <= total {
		t.Errorf("the plan limits or hides a budget that does not fit: %+v", p)
	}
	r = Router{RedisClients: 10_000}
	if r.Divide(total); 10_000*r.unit(connectionBytes, r.RedisClients) > r.ceiling-r.reserved() {
		t.Error("the connections that a flag allows do not fit")
	}
}

func TestALargeRouterAcceptsMoreConnectionsIfItMayOpenTheirFiles(t *testing.T) {
	for _, c := range []struct {
		totalMiB        Size
		openFiles, want int
	}{
		{1024, 1 << 20, 4096},
		{8 << 10, 1 << 20, 10_000},
		{32 << 10, 1 << 20, 32 << 10},
		{256 << 10, 1 << 20, 1 << 16},
		{256 << 10, 1 << 30, 100_000},
		{256 << 10, 1024, 10_000},
	} {
		r := Router{OpenFiles: c.openFiles}
		if r.Divide(c.totalMiB * MiB); r.RedisClients != c.want || r.GRPCClients != c.want || r.HTTPClients != c.want {
			t.Errorf("%+v: %d connections", c, r.RedisClients)
		}
	}
}

func TestTheBallastGrowsWithTheCoresWithinTheMemory(t *testing.T) {
	for _, c := range []struct {
		totalMiB Size
		cores    int
		wantMiB  Size
	}{{4096, 2, 16}, {1024, 2, 8}, {4096, 64, 32}, {256, 64, 2}, {256 << 10, 64, 128}} {
		r := Router{Cores: c.cores}
		if r.Divide(c.totalMiB * MiB); r.Ballast() != c.wantMiB*MiB {
			t.Errorf("%+v: %v", c, r.Ballast())
		}
	}
}
