package keycount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// start runs a Counter over four shards without counters.
func start(t *testing.T, policy *pdpb.AccessPolicy, scan Scan) *Counter {
	return startWith(t, policy, scan, func(_ context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
		return slices.Repeat([]guard.Counters{{Err: guard.ErrNoCounters}}, len(namespaces))
	})
}

func startWith(t *testing.T, policy *pdpb.AccessPolicy, scan Scan, counters guard.ReadCounters) *Counter {
	return startFrom(t, policy, Config{Counters: counters, Scan: scan})
}

func startFrom(t *testing.T, policy *pdpb.AccessPolicy, config Config) *Counter {
	log := slog.New(slog.DiscardHandler)
	config.Guard, config.Routes, config.Log = guard.Open(), &routes.Cache{}, log
	config.Guard.Enforce(policy)
	go config.Routes.Watch(t.Context(), routertest.Placement{Cluster: routertest.NewOffline(1, 4)}, func(*routes.Table) {}, log)
	synctest.Wait()
	c := New(config)
	go c.Run(t.Context())
	synctest.Wait()
	return c
}

func scanOf(records []*kvpb.Record) Scan {
	return func(_ context.Context, s guard.Span, _ partition.Range, _ bool, visit func(*kvpb.Record) bool) error {
		for _, r := range records {
			if keyspace.Range(s).Contains(r.Key) && !visit(r) {
				break
			}
		}
		return nil
	}
}

func reserved(namespaces ...*pdpb.Namespace) *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: namespaces}
}

func TestEachDatabaseIsCountedApart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		in := func(d time.Duration) uint64 { return uint64(time.Now().Add(d).UnixMilli()) }
		c := start(t, reserved(&pdpb.Namespace{Name: "shop", Id: 9}), scanOf([]*kvpb.Record{
			{Key: []byte("__db:2__:a")},
			{Key: []byte("a"), ExpiryMs: in(time.Minute)},
			{Key: []byte("b"), ExpiryMs: in(3 * time.Minute)},
			{Key: []byte("{__ns:shop__}1:a"), Size: 7},
			{Key: []byte("{__ns:shop__}x"), Size: 5},
		}))
		root := c.Size(t.Context(), guard.Namespace{})
		if root.Total().Keys != 3 || root.Databases[2].Keys != 1 || root.Databases[0] != (Amount{Keys: 2, Expiring: 2, AverageTTL: 2 * time.Minute}) {
			t.Errorf("the root: %+v", root)
		}
		if shop := c.Last(9); shop.Databases[1].Bytes != 7 || shop.Total() != (Amount{Keys: 2, Bytes: 12}) {
			t.Errorf("the routine count of shop: %+v", shop)
		}
	})
}

func TestNamespacesWithCountersAreReadTogetherAndNeverScanned(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		policy := reserved()
		for id := range uint64(1000) {
			policy.Namespaces = append(policy.Namespaces, &pdpb.Namespace{Name: fmt.Sprint("n", id), Id: id + 1})
		}
		var reads atomic.Uint64
		c := startWith(t, policy, nil, func(_ context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
			var counters guard.Counters
			counters.Add(3, keys.Amount{Keys: reads.Add(1), Bytes: 7, Expiring: 2, ExpirySum: 2 * uint64(time.Now().Add(time.Minute).UnixMilli())})
			return slices.Repeat([]guard.Counters{counters}, len(namespaces))
		})
		if got := c.Last(1000).Databases[3]; got != (Amount{Keys: 1, Bytes: 7, Expiring: 2, AverageTTL: time.Minute}) {
			t.Errorf("after the first read: %+v", got)
		}
		if got := c.Size(t.Context(), guard.NamespaceOf(policy.Namespaces[5])).Databases[3].Keys; got != 2 {
			t.Errorf("a client got the result of read %d", got)
		}
		<-time.After(10 * time.Minute)
		if n := reads.Load(); n < 40 || n > 80 {
			t.Errorf("%d reads in ten minutes", n)
		}
	})
}

func TestASlowReadDoesNotReplaceALaterOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		shop, slow := &pdpb.Namespace{Name: "shop", Id: 9}, make(chan struct{})
		var reads atomic.Uint64
		c := startWith(t, reserved(shop), nil, func(context.Context, ...keyspace.Namespace) []guard.Counters {
			var counters guard.Counters
			read := reads.Add(1)
			counters.Add(0, keys.Amount{Keys: read})
			if read == 1 {
				<-slow
			}
			return []guard.Counters{counters}
		})
		<-time.After(time.Millisecond)
		c.Size(t.Context(), guard.NamespaceOf(shop))
		close(slow)
		synctest.Wait()
		if got := c.Last(shop.Id).Databases[0].Keys; got != 2 {
			t.Errorf("it remembers the result of read %d", got)
		}
	})
}

func TestClientsCannotKeepACounterCounting(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var seconds atomic.Int64
		shop := &pdpb.Namespace{Name: "shop", Id: 9}
		c := start(t, reserved(shop), func(ctx context.Context, _ guard.Span, _ partition.Range, _ bool, _ func(*kvpb.Record) bool) error {
			select {
			case <-time.After(time.Second):
				seconds.Add(1)
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
			c.Size(t.Context(), guard.NamespaceOf(shop))
		}
		if n := seconds.Load(); n < 25 || n > 40 {
			t.Errorf("it has counted for %d of 600 seconds", n)
		}
	})
}

func TestALargeRootIsEstimatedFromOneShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const perShard = maxExactKeys / 2
		record, visited := &kvpb.Record{Key: []byte("a")}, 0
		c := start(t, reserved(), func(_ context.Context, s guard.Span, hashes partition.Range, _ bool, visit func(*kvpb.Record) bool) error {
			keys := perShard
			if hashes == partition.Whole {
				keys *= 4
			}
			for i := 0; i < keys && keyspace.Range(s).Contains(record.Key) && visit(record); i++ {
				visited++
			}
			return nil
		})
		c.Size(t.Context(), guard.Namespace{})
		visited = 0
		if size := c.Size(t.Context(), guard.Namespace{}); size.Databases[0].Keys != 4*perShard || visited != perShard {
			t.Errorf("%d keys from a look at %d", size.Databases[0].Keys, visited)
		}
	})
}

func TestThePrefixesAreFreeOnlyAfterACompleteLook(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var state atomic.Int32 // 0: a shard is down, 1: there is an old key, 2: it is gone
		c := start(t, &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING},
			func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error {
				records := []*kvpb.Record{{Key: []byte("a")}, {Key: []byte("{__ns:old")}}
				switch state.Load() {
				case 0:
					return errors.New("no leader")
				case 2:
					records = records[:1]
				}
				return scanOf(records)(ctx, s, hashes, sized, visit)
			})
		for _, want := range []ReservedKeys{{}, {First: []byte("{__ns:old")}, {None: true}} {
			if got := c.Reserved(); got.None != want.None || string(got.First) != string(want.First) {
				t.Errorf("in state %d: %+v", state.Load(), got)
			}
			state.Add(1)
			<-time.After(tick)
			synctest.Wait()
		}
	})
}
