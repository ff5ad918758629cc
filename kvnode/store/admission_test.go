package store

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

const greedyPrefix, quietPrefix = "__ns:files__:0:", "__ns:shop__:0:"

// slowCommits is an engine whose commits take time by their size, so that a queue forms before the applier.
type slowCommits struct{ engine.Engine }

func (e slowCommits) Commit(b engine.Batch, sync bool) error {
	if b.Size() > 0 && !sync {
		<-time.After(time.Millisecond + time.Duration(b.Size())*20*time.Nanosecond)
	}
	return e.Engine.Commit(b, sync)
}

// tenantsRig is slow stores with one worker and the default ticks.
type tenantsRig struct {
	*cluster
	at ident.StoreID // the leader of the first shard
	// done counts the greedy writes that have succeeded.
	done atomic.Int64
}

func newTenantsRig(t *testing.T) *tenantsRig { return newTenantsRigOf(t, 1) }

func newTenantsRigOf(t *testing.T, shards int) *tenantsRig {
	x := &tenantsRig{cluster: newClusterWith(t, shards, func(c *cluster) {
		c.workers, c.level, c.fileBytes, c.budgetBytes = 1, level.Newest, 16<<20, 512<<20
		c.config = func(config *Config) {
			config.Engine, config.TickEvery, config.Metrics = slowCommits{config.Engine}, 0, prometheus.NewRegistry()
		}
	})}
	x.ask(1, putCall(greedyPrefix, "v"))
	x.at = x.leader()
	return x
}

// flood keeps that many calls in flight until stop is called. A call without a target goes to the first shard.
func flood(c *cluster, at ident.StoreID, clients int, done *atomic.Int64, call func(client int) *kvpb.Request) (stop func()) {
	var stopped atomic.Bool
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			for !stopped.Load() {
				r := call(i)
				if d := c.call(at, max(1, r.GetTarget().GetShard()), r).GetError(); d != nil {
					<-time.After(time.Duration(d.RetryAfterMs+1) * time.Millisecond)
				} else {
					done.Add(1)
				}
			}
		})
	}
	c.eventually("the flood is under way", func() bool { return done.Load() > 0 })
	return func() {
		stopped.Store(true)
		all.Wait()
	}
}

// mostAhead returns the most greedy writes that have ended during one of ten calls.
func mostAhead(c *cluster, at ident.StoreID, done *atomic.Int64, call func() *kvpb.Request) (most int64) {
	for i := range 10 {
		<-time.After(time.Duration(i) * 300 * time.Microsecond) // varies the phase
		before := done.Load()
		if d := c.call(at, 1, call()).GetError(); d != nil {
			c.t.Fatalf("the quiet call gets %v", d)
		}
		most = max(most, done.Load()-before)
	}
	return most
}

func batchCall(prefix string, keys int) *kvpb.Request {
	batch := &kvpb.BatchWriteRequest{}
	for i := range keys {
		batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: fmt.Append(nil, prefix, i)}}})
	}
	return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}
}

func asUser(user uint32, r *kvpb.Request) *kvpb.Request {
	r.UserSum = user
	return r
}

func TestAQuietWriteFindsLittleWorkAheadOfIt(t *testing.T) {
	large := strings.Repeat("v", 1<<20)
	for name, greedy := range map[string]struct {
		clients int
		call    func(int) *kvpb.Request
		most    int64 // in the log ahead of the quiet write, and beside it in its batch
	}{
		"small puts":   {3000, func(i int) *kvpb.Request { return putCall(fmt.Sprint(greedyPrefix, i), "v") }, 1000},
		"puts of 8 KB": {500, func(i int) *kvpb.Request { return putCall(fmt.Sprint(greedyPrefix, i), large[:8<<10]) }, 250},
		"large puts":   {16, func(i int) *kvpb.Request { return putCall(fmt.Sprint(greedyPrefix, i), large) }, 2},
		"batches":      {32, func(int) *kvpb.Request { return batchCall(greedyPrefix, 600) }, 2},
	} {
		for neighbour, quiet := range map[string]func() *kvpb.Request{
			"namespace": func() *kvpb.Request { return putCall(quietPrefix, "v") },
			"user":      func() *kvpb.Request { return asUser(7, putCall(greedyPrefix, "v")) },
		} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				x := newTenantsRig(t)
				x.call(x.at, 1, quiet())
				defer flood(x.cluster, x.at, greedy.clients, &x.done, greedy.call)()
				if ahead := mostAhead(x.cluster, x.at, &x.done, quiet); ahead > greedy.most {
					t.Errorf("%d %s have ended during a write of another %s, want at most %d", ahead, name, neighbour, greedy.most)
				}
			})
		}
	}
}

func TestWritesThatALockHasHeldAreAdmittedAgain(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const writes, key = 12, greedyPrefix + "locked"
		x, large := newTenantsRig(t), strings.Repeat("v", 600<<10)
		x.call(x.at, 1, putCall(quietPrefix, "v"))
		attempt := attemptAt(1, uint64(time.Now().UnixMilli()))
		if d := x.ask(1, prepareCall(attempt, puts(key))).GetError(); d != nil {
			t.Fatal(d)
		}
		var all sync.WaitGroup
		for range writes {
			all.Go(func() {
				if d := x.call(x.at, 1, putCall(key, large)).GetError(); d != nil {
					t.Error(d)
				}
				x.done.Add(1)
			})
		}
		h := x.stores[x.at].replicas[1].running
		x.eventually("all writes wait for the lock", func() bool { return h.txns.waiters.Load() == writes })
		x.ask(1, finishCall(attempt, true))
		if d := x.call(x.at, 1, putCall(quietPrefix, "v")).GetError(); d != nil || x.done.Load() > 3 {
			t.Errorf("%d large puts have ended before a quiet write, which gets %v", x.done.Load(), d)
		}
		all.Wait()
		if d := x.ask(1, prepareCall(attemptAt(2, uint64(time.Now().UnixMilli())), puts(key))).GetError(); d != nil {
			t.Errorf("the key is still held: %v", d)
		}
	})
}

func TestNamespacesGetEqualSharesHoweverManyUsersTheyHave(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newTenantsRig(t)
		var few atomic.Int64
		defer flood(x.cluster, x.at, 2, &few, func(int) *kvpb.Request { return batchCall(quietPrefix, 600) })()
		defer flood(x.cluster, x.at, 40, &x.done, func(i int) *kvpb.Request { return asUser(uint32(i%10), batchCall(greedyPrefix, 600)) })()
		fewBefore, manyBefore := few.Load(), x.done.Load()
		x.eventually("both have written", func() bool { return few.Load()+x.done.Load() > fewBefore+manyBefore+100 })
		if one, ten := few.Load()-fewBefore, x.done.Load()-manyBefore; ten > one*5/4 || one > ten*5/4 {
			t.Errorf("one user has written %d batches, and ten users of another namespace %d", one, ten)
		}
	})
}

func TestSpreadingOverShardsGainsNoShare(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const shards = 12
		x := newTenantsRigOf(t, shards)
		led := map[ident.StoreID][]uint64{}
		for shard := uint64(1); shard <= shards; shard++ {
			x.ask(shard, putCall(greedyPrefix, "v"))
			for id := range x.stores {
				if x.call(id, shard, getCall(greedyPrefix)).GetError() == nil {
					led[id] = append(led[id], shard)
				}
			}
		}
		for id := range led {
			if len(led[id]) > len(led[x.at]) {
				x.at = id
			}
		}
		batchTo := func(prefix string, shard uint64) *kvpb.Request {
			r := batchCall(prefix, 600)
			r.Target = &kvpb.Target{Shard: shard}
			return r
		}
		own, others := led[x.at][0], led[x.at][1:]
		var narrow atomic.Int64
		defer flood(x.cluster, x.at, 2, &narrow, func(int) *kvpb.Request { return batchTo(quietPrefix, own) })()
		defer flood(x.cluster, x.at, 24, &x.done, func(i int) *kvpb.Request { return batchTo(greedyPrefix, others[i%len(others)]) })()
		narrowBefore, wideBefore := narrow.Load(), x.done.Load()
		x.eventually("both have written", func() bool { return narrow.Load()+x.done.Load() > narrowBefore+wideBefore+100 })
		if one, all := narrow.Load()-narrowBefore, x.done.Load()-wideBefore; all > one*3/2 {
			t.Errorf("a tenant in one shard has written %d batches, and one in %d shards %d", one, len(others), all)
		}
	})
}

func TestALoneTenantsPutsDoNotWait(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newTenantsRig(t)
		defer flood(x.cluster, x.at, 3000, &x.done, func(i int) *kvpb.Request { return putCall(fmt.Sprint(greedyPrefix, i), "v") })()
		x.eventually("many have ended", func() bool { return x.done.Load() > 10_000 })
		if waited := x.counted("paced_writes_total"); waited > 0 {
			t.Errorf("%v puts have waited", waited)
		}
	})
}

func TestABurstOfUnknownCostEntersOneAtATimeAndIsBlamed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 1, 1)
		var done atomic.Int64
		defer flood(x.cluster, x.at, 20, &done, func(int) *kvpb.Request { return x.listing() })()
		var waited *kvpb.Wait
		x.eventually("a quiet write has met a listing", func() bool {
			before := done.Load()
			waited = x.call(x.at, 1, putCall(quietPrefix, "v")).GetWaited()
			// One more may have been answered already, and not yet counted.
			if ahead := done.Load() - before; ahead > 2 {
				t.Fatalf("%d listings have ended during a quiet write", ahead)
			}
			return waited != nil
		})
		if waited.Cause != kvpb.Wait_CAUSE_OTHER_WORK || waited.NamespaceSum != work.TenantOf([]byte(greedyPrefix), 0).Namespace {
			t.Errorf("the quiet write has waited for %v", waited)
		}
	})
}

func TestAUserRestsAfterExpensiveWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newTenantsRig(t)
		listed := &kvpb.RangeCondition{Prefix: []byte(greedyPrefix + "large")}
		for i := range 20 {
			key := fmt.Sprint(greedyPrefix, "large", 10+i)
			put := x.ask(1, putCall(key, strings.Repeat("v", 1<<20))).GetPut()
			listed.Records = append(listed.Records, &kvpb.KeyVersion{Key: []byte(key), Version: put.GetVersion()})
		}
		x.ask(1, putCall(quietPrefix, "v"))
		began, cost := time.Now(), work.Units(0)
		for range 20 { // They take no virtual time themselves.
			cost += work.Units(x.call(x.at, 1, comparison(listed)).GetWork())
		}
		if rested, worked := time.Since(began), time.Duration(cost/work.Millisecond)*time.Millisecond; rested < worked*3/4 || rested > 3*worked {
			t.Errorf("the user has rested %v for %v of work", rested, worked)
		}
	})
}

func TestCheapOpenEndedWritesShareEntries(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newTenantsRig(t)
		defer flood(x.cluster, x.at, 100, &x.done, func(int) *kvpb.Request {
			return comparison(&kvpb.RangeCondition{Prefix: []byte(greedyPrefix + "none")})
		})()
		x.eventually("many have ended", func() bool { return x.done.Load() > 2000 })
		if entries := x.stores[x.at].Report()[0].Applied; entries > 200 {
			t.Errorf("%d comparisons took %d entries", x.done.Load(), entries)
		}
	})
}

func TestAFullStoreRefusesOnlyTheGreedyTenant(t *testing.T) {
	for limit, change := range map[string]func(*Config){
		"store": func(c *Config) { c.MaxInFlightBytes, c.MaxShardBytes = 64<<10, 128<<10 },
		"shard": func(c *Config) { c.MaxShardBytes = 64 << 10 },
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			x := &tenantsRig{cluster: newClusterWith(t, 1, func(c *cluster) {
				c.config = func(config *Config) {
					config.Engine = slowCommits{config.Engine}
					change(config)
				}
			})}
			x.ask(1, putCall(greedyPrefix, "v"))
			x.at = x.leader()
			var refused atomic.Int64
			for range 200 {
				call := putCall(greedyPrefix, "v")
				call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
				x.stores[x.at].Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) {
					if r.GetError().GetReason() == reasonBusy {
						refused.Add(1)
					}
				}})
			}
			if d := x.call(x.at, 1, putCall(quietPrefix, "value")).GetError(); d != nil || refused.Load() == 0 {
				t.Errorf("at the limit of the %s, %d greedy puts are refused, and the quiet one gets %v", limit, refused.Load(), d)
			}
		})
	}
}
