package keycount

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// start runs a Counter over four shards.
func start(t *testing.T, policy *pdpb.AccessPolicy, scan Scan) *Counter {
	log := slog.New(slog.DiscardHandler)
	config := Config{Guard: guard.Open(), Routes: &routes.Cache{}, Scan: scan, Log: log}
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
	synctest.Test(t, func(t *testing.T) {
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

func TestClientsCannotKeepACounterCounting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
