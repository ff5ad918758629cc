package load_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openWithCostlyPages starts two routers whose stores report 100 request units more for each page.
func openWithCostlyPages(t *testing.T, users ...*pdpb.User) *livetest.TwoRouters {
	two := livetest.OpenTwo(t, router.Config{}, users...)
	two.A.Play(func(_ ident.StoreID, r *kvpb.Request, serve func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetScanPage() == nil && r.GetPinPage() == nil && r.GetDeletePage() == nil {
			return nil, false
		}
		response := serve()
		response.Work = uint32(100 * work.Request)
		return response, true
	})
	return two
}

func drain[T any](stream interface{ Recv() (T, error) }, err error) {
	for err == nil {
		_, err = stream.Recv()
	}
}

func pipeline(c *redistest.Conn, commands ...string) {
	c.Send(strings.Join(commands, "\r\n") + "\r\n")
	for range commands {
		c.Answer()
	}
}

func rowOf(r *loadpb.GetLoadResponse, key string) *loadpb.KeyLoad {
	for _, k := range r.Keys {
		if string(k.Key.Prefix) == key {
			return k
		}
	}
	return nil
}

// The tests of connections run in real time, because only TCP connections are listed.
func TestARangeOutranksABusierKeyAndLeadsToItsClient(t *testing.T) {
	for name, c := range map[string]struct {
		prefix, protocol string
		act              func(two *livetest.TwoRouters)
	}{
		"scan": {"ann/logs/", "grpc", func(two *livetest.TwoRouters) {
			drain(two.B.KV.Scan(two.As("admin"), &kvpb.ScanRequest{Prefix: []byte("ann/logs/")}))
		}},
		"range deletion": {"ann/logs/", "grpc", func(two *livetest.TwoRouters) {
			drain(two.B.KV.DeleteRange(two.As("admin"), &kvpb.DeleteRangeRequest{Prefix: []byte("ann/logs/")}))
		}},
		"SCAN": {"ann/logs/", "redis", func(two *livetest.TwoRouters) { two.Redis(two.B, "admin").Do("scan", "0", "match", "ann/logs/*") }},
		"KEYS": {"ann/logs/", "redis", func(two *livetest.TwoRouters) { two.Redis(two.B, "admin").Do("keys", "ann/logs/*") }},
		"KEYS in a script": {"ann/logs/", "redis", func(two *livetest.TwoRouters) {
			two.Redis(two.B, "admin").Do("eval", "return redis.call('keys', 'ann/logs/*')", "0")
		}},
		"DBSIZE": {"", "redis", func(two *livetest.TwoRouters) { two.Redis(two.B, "admin").Do("dbsize") }},
	} {
		t.Run(name, func(t *testing.T) {
			two := openWithCostlyPages(t)
			pipeline(two.Redis(two.A, "ann"), slices.Repeat([]string{"get ann/hot"}, 50)...)
			c.act(two)
			r := two.Load("admin")
			k := r.Keys[0]
			if string(k.Key.Prefix) != c.prefix || !k.Key.IsPrefix || k.Users[0].User != "admin" || len(k.Clients) != 1 || k.Clients[0].Protocol != c.protocol {
				t.Fatalf("the hottest is %v", k)
			}
			if r.Users[0].User != "admin" || r.Clients[0].Addr != k.Clients[0].Addr || r.Clients[0].Router != two.B.Router.Addr() {
				t.Errorf("the busiest are %v and %v", r.Users[0], r.Clients[0])
			}
		})
	}
}

func TestAWatchCountsAsWorkButNotAsRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		watch, err := two.B.KV.Watch(two.As("ann"), &kvpb.WatchRequest{Prefix: []byte("ann/jobs/")})
		if err != nil {
			t.Fatal(err)
		}
		watch.Recv()
		two.Redis(two.A, "admin").Do("set", "ann/jobs/1", "v")
		waittest.Until(t, "the prefix has work", func() bool { return rowOf(two.Load("ann"), "ann/jobs/").GetTraffic().RequestUnits() > 0 })
		if k := rowOf(two.Load("ann"), "ann/jobs/"); !k.Key.IsPrefix || k.Traffic.ReadsPerSecond > 0 {
			t.Errorf("%v", k)
		}
	})
}

func TestAScriptCountsForTheCollectionThatItReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		redis := two.Redis(two.A, "ann")
		redis.Do(append([]string{"rpush", "ann/list"}, slices.Repeat([]string{"element"}, 300)...)...)
		time.Sleep(30 * time.Second) // on the fake clock, until the push no longer counts
		redis.Do("eval", "for i = 1, 10 do redis.call('lpos', 'ann/list', 'none') redis.call('get', 'ann/small') redis.call('get', 'ann/small') end", "0")
		if k := two.Load("ann").Keys[0]; string(k.Key.Prefix) != "ann/list" {
			t.Errorf("the hottest is %v", k)
		}
	})
}

func TestPipelinedReadsOfOneKeyCountInFull(t *testing.T) {
	for _, mode := range []string{"ordered", "concurrent"} {
		t.Run(mode, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				two := livetest.OpenTwo(t, router.Config{RedisPipelines: mode})
				redis := two.Redis(two.A, "ann")
				pipeline(redis, slices.Repeat([]string{"get ann/piped"}, 100)...)
				for range 20 {
					redis.Do("get", "ann/single")
				}
				r := two.Load("ann")
				if ratio := rowOf(r, "ann/piped").GetTraffic().GetReadsPerSecond() / rowOf(r, "ann/single").Traffic.ReadsPerSecond; math.Round(ratio) != 5 {
					t.Errorf("%v", r.Keys)
				}
			})
		})
	}
}

func TestPipelinesThatShareATransactionCountForTheirOwnConnections(t *testing.T) {
	two := openSlow(t)
	var clients sync.WaitGroup
	for i := range 24 {
		redis := two.Redis(two.A, "ann")
		redis.Do("client", "setname", fmt.Sprint("c", i))
		var writes []string // They all lock the same keys, so they wait for each other in groups.
		for key := range 12 {
			writes = append(writes, fmt.Sprintf("set ann/%d v", key))
		}
		clients.Go(func() { pipeline(redis, writes...) })
	}
	clients.Wait()
	r := two.Load("admin")
	if len(r.Clients) != 24 || r.Clients[0].Traffic.WritesPerSecond != r.Clients[23].Traffic.WritesPerSecond {
		t.Errorf("%v", r.Clients)
	}
}

func TestTheBusyConnectionIsFoundAmongThoseWithMoreBytes(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	for i := range 55 {
		idle := two.Redis(two.B, "ann")
		idle.Do("echo", strings.Repeat("v", 100_000))
		idle.Do("get", fmt.Sprint("ann/", i%2))
	}
	busy := two.Redis(two.B, "ann")
	busy.Do("client", "setname", "busy")
	pipeline(busy, slices.Repeat([]string{"get ann/hot"}, 145)...)
	long := "ann/" + strings.Repeat("k", 300)
	busy.Do("get", long)
	list := func(key *loadpb.Key) *loadpb.ListClientsResponse {
		r, err := two.LoadClient().ListClients(two.As("admin"), &loadpb.ListClientsRequest{Filter: &loadpb.ClientFilter{Key: key}, Limit: 50})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if first := list(nil).Clients[0]; first.Name != "busy" || first.Traffic.ReadsPerSecond == 0 {
		t.Errorf("the first connection is %v", first)
	}
	r := two.Load("admin")
	for key, want := range map[*loadpb.Key]uint32{
		r.Keys[0].Key: 1, {Prefix: []byte("ann/hot")}: 1, {Prefix: []byte("ann/0")}: 28, {Prefix: []byte(long)}: 1, rowOf(r, long[:128]).Key: 1,
		{Prefix: []byte("ann/hot"), IsPrefix: true}: 0, {Prefix: []byte("ann/hot"), Etcd: "other"}: 0,
	} {
		if got := list(key); got.Total != want || (want == 1 && got.Clients[0].Name != "busy") {
			t.Errorf("%v leads to %v", key, got)
		}
	}
	if _, err := two.LoadClient().KillClients(two.As("admin"), &loadpb.KillClientsRequest{Filter: &loadpb.ClientFilter{Key: &loadpb.Key{}}}); err == nil {
		t.Error("an empty key is accepted")
	}
}

func TestAClientThatConnectsForEachRequestIsNamedByItsHost(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	pipeline(two.Redis(two.B, "admin"), slices.Repeat([]string{"get ann/hot"}, 5)...)
	for range 20 {
		brief := two.Redis(two.B, "ann")
		brief.Do("get", "ann/hot")
		brief.Close()
	}
	waittest.Until(t, "the closed connections rank first", func() bool {
		r := two.Load("admin")
		c := r.Keys[0].Clients[0]
		return len(r.Clients) == 2 && r.Clients[0].Name == c.Name && c.Name == "closed connections" && c.Addr == "127.0.0.1" &&
			c.User == "ann" && c.Protocol == "redis"
	})
}

func TestAPrefixIsShownOnlyToThoseWhoMayReadAllOfIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		token, secret := access.NewToken("t")
		two := openWithCostlyPages(t, &pdpb.User{
			Name: "eve", Roles: []string{access.RoleMonitor}, Tokens: []*pdpb.Secret{secret},
			Grants: []*pdpb.Grant{{Prefix: []byte("ann/"), Exact: true, Read: true}, {Prefix: []byte("eve/"), Read: true}},
		})
		two.Tokens["eve"] = token
		for _, prefix := range []string{"", "ann/", "eve/"} {
			drain(two.B.KV.Scan(two.As("admin"), &kvpb.ScanRequest{Prefix: []byte(prefix)}))
		}
		if r := two.Load("eve"); hotKeys(r) != "eve/:r" || strings.Contains(r.String(), "clients") {
			t.Errorf("%v", r)
		}
	})
}
