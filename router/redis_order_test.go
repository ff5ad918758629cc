package router_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// sendPipeline sends the commands at once, and returns the first line of each reply.
func sendPipeline(c *redistest.Conn, commands ...string) (replies []string) {
	var pipeline strings.Builder
	for _, command := range commands {
		pipeline.WriteString(redistest.Encode(strings.Fields(command)...))
	}
	c.Send(pipeline.String())
	for range commands {
		line, _, _ := strings.Cut(c.Answer(), "\r\n")
		replies = append(replies, line)
	}
	return replies
}

// Each client writes its own keys and then reads the other's. In any single order, one of them comes second.
func TestOfTwoPipelinesOneSeesTheOther(t *testing.T) {
	h := livetest.Open(t, 8, router.Config{})
	conns := []*redistest.Conn{redistest.Dial(t, h.Router.RedisAddr()), redistest.Dial(t, h.Router.RedisAddr())}
	for round := range 200 {
		var missed atomic.Int64
		var clients sync.WaitGroup
		for me, c := range conns {
			var commands []string
			for i := range 1 + round%8 { // few keys go shard by shard, and more as a transaction
				commands = append(commands, fmt.Sprintf("set %d:%d:%d 1", round, me, i))
			}
			clients.Go(func() {
				if got := sendPipeline(c, append(commands, fmt.Sprintf("get %d:%d:0", round, 1-me))...); got[len(commands)] != "$1" {
					missed.Add(1)
				}
			})
		}
		clients.Wait()
		if missed.Load() == 2 {
			t.Fatalf("safety violation: in round %d, neither client has seen the other's write", round)
		}
	}
}

func TestALostShardFailsOnlyItsOwnCommandsOfAPipeline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const timeout = 2 * time.Second
		for _, verb := range []string{"incr", "exists"} {
			for lost := range 3 {
				h := livetest.Open(t, 8, router.Config{DefaultTimeout: timeout})
				keys := livetest.KeysOfStores(h, 3)
				loseShard(h, keys[lost])
				var commands []string
				for i := range 30 {
					commands = append(commands, verb+" "+keys[i%3])
				}
				began := time.Now()
				c := redistest.Dial(t, h.Router.RedisAddr())
				c.Send(strings.Join(commands, "\r\n") + "\r\n")
				for i := range commands {
					got := c.Answer()
					if took := time.Since(began); i < lost && verb == "incr" && took > timeout/2 {
						t.Errorf("command %d comes before those of the lost shard, and has taken %v", i, took)
					}
					want := map[string]string{"incr": fmt.Sprint(":", 1+i/3), "exists": ":0"}[verb]
					if i%3 == lost {
						want = "-CLUSTERDOWN"
					}
					if strings.Fields(got)[0] != want {
						t.Errorf("%s, command %d: %s, want %s", verb, i, got, want)
					}
				}
				if took := time.Since(began); took > 2*timeout {
					t.Errorf("%s: the pipeline has waited %v for the lost shard", verb, took)
				}
			}
		}
	})
}

func TestPipelinesOnHotKeysAllSucceedAndShareTransactions(t *testing.T) {
	const clients, rounds, keys = 16, 10, 12
	h := livetest.Open(t, 8, router.Config{})
	other := &livetest.Fixture{Cluster: h.Cluster}
	other.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
	waittest.Until(t, "the second router is ready", func() bool { return other.Router.Ready() == nil })
	var mostOps atomic.Int64
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if n := int64(len(r.GetTxnPrepare().GetPart().GetTxn().GetThenOps())); n > keys {
			mostOps.Store(n)
		}
		return nil, false
	})
	var incrs, gets []string
	for i := range keys {
		incrs, gets = append(incrs, fmt.Sprint("incr hot", i)), append(gets, fmt.Sprint("strlen hot", i))
	}
	var mu sync.Mutex
	seen := map[string]bool{}
	var running sync.WaitGroup
	for i := range clients {
		c := redistest.Dial(t, []*livetest.Fixture{h, other}[i%2].Router.RedisAddr())
		running.Go(func() {
			for range rounds {
				replies := sendPipeline(c, incrs...)
				if got := strings.Join(append(replies, sendPipeline(c, gets...)...), " "); strings.Contains(got, "-") {
					t.Error(got)
				}
				mu.Lock()
				for key, count := range replies {
					seen[fmt.Sprint(key, count)] = true
				}
				mu.Unlock()
			}
		})
	}
	running.Wait()
	if got := h.Get(t, "hot0"); len(seen) != clients*rounds*keys || got != fmt.Sprint(clients*rounds) {
		t.Errorf("safety violation: %d increments of each key have given %d different replies, and the count %s", clients*rounds, len(seen), got)
	}
	if mostOps.Load() == 0 {
		t.Error("no two pipelines have shared a transaction")
	}
}

// Locks would cost log entries, and abort the transactions that write the keys.
func TestPipelinedReadsOfChangingKeysTakeNoLocks(t *testing.T) {
	h := livetest.Open(t, 8, router.Config{})
	keys := livetest.KeysOfStores(h, 3)
	h.Put(t, keys[0], "v")
	var versions atomic.Uint64
	h.Play(func(_ ident.StoreID, r *kvpb.Request, serve func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetTxnPrepare() != nil {
			t.Error("a read takes locks")
		}
		if !r.GetFetch().GetUnconfirmed() {
			return nil, false
		}
		response := serve()
		response.GetFetch().Version = 0
		for _, record := range response.GetFetch().Records {
			record.Version = 1<<40 + versions.Add(1) // the second fetch finds another
		}
		return response, true
	})
	var commands []string
	for i := range 90 {
		commands = append(commands, "get "+keys[i%3])
	}
	got := strings.Join(sendPipeline(redistest.Dial(t, h.Router.RedisAddr()), commands...), " ") + " "
	if got != strings.Repeat("$1 $-1 $-1 ", 30) || versions.Load() == 0 {
		t.Errorf("after %d changes: %s", versions.Load(), got)
	}
}
