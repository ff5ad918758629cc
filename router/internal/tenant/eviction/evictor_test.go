package eviction

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/keys"
)

// spreadCache is a cache with 1,000 keys in each of four shards, and the router that shrinks it.
type spreadCache struct {
	t       *testing.T
	evictor *Evictor
	record  *pdpb.Namespace // as the guard has passed it when the cache was created

	mu       sync.Mutex
	keys     [4]uint64
	down     [4]bool
	revision uint64 // that the stores know
	requests int    // to single shards
}

func newSpreadCache(t *testing.T) *spreadCache {
	c := &spreadCache{t: t, keys: [4]uint64{1000, 1000, 1000, 1000}, revision: 1}
	c.evictor = New(nil, c, guard.Open(), prometheus.NewRegistry())
	c.evictor.send = c.send
	c.evictor.shardsOf = func([]byte) (pins []parts.Pin, _ error) {
		for shard := range ident.ShardID(4) {
			pins = append(pins, parts.Pin{Shard: shard})
		}
		return pins, nil
	}
	c.record = c.tellRouter(1, lruOf(4000))
	c.shrink()
	return c
}

func lruOf(keys uint64) *pdpb.Quota {
	return &pdpb.Quota{Keys: keys, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}
}

func (c *spreadCache) tellRouter(revision uint64, quota *pdpb.Quota) *pdpb.Namespace {
	n := &pdpb.Namespace{Name: "cache", Id: 1, Spread: true, Quota: quota}
	c.evictor.guard.Enforce(&pdpb.AccessPolicy{Revision: revision, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{n}})
	return n
}

func (c *spreadCache) change(edit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit()
}

func (c *spreadCache) send(ctx context.Context, pin parts.Pin, r *kvpb.EvictRequest) (*kvpb.EvictResponse, error) {
	var down bool
	c.change(func() {
		down = c.down[pin.Shard]
		c.requests++
	})
	if down {
		select {
		case <-ctx.Done():
		case <-time.After(10 * time.Second):
		}
		return nil, errors.New("no quorum")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Target != nil && r.PolicyRevision < c.revision {
		return nil, errors.New("outdated policy")
	}
	if r.Target != nil {
		c.keys[pin.Shard] = min(c.keys[pin.Shard], r.Target.Keys)
	}
	return &kvpb.EvictResponse{Keys: c.keys[pin.Shard], Counted: true}, nil
}

func (c *spreadCache) CountCache(ctx context.Context, _ keyspace.Namespace) (sum keys.Amount, ok bool) {
	c.change(func() {
		ok = !slices.Contains(c.down[:], true)
		sum.Keys = c.keys[0] + c.keys[1] + c.keys[2] + c.keys[3]
	})
	if !ok {
		<-ctx.Done()
	}
	return sum, ok
}

func (*spreadCache) ReadRemovals(context.Context, keyspace.Namespace) ([]*kvpb.Removals, bool) {
	return []*kvpb.Removals{{Shard: 1, Term: 2, Evicted: 3, Expired: 4}}, true
}

func (c *spreadCache) shrink() (keys uint64, took time.Duration) {
	c.t.Helper()
	began := time.Now()
	size, err := c.evictor.Shrink(c.t.Context(), c.record)
	if err != nil {
		c.t.Fatal(err)
	}
	return size.Keys, time.Since(began)
}

func TestAnUnavailableShardNeitherStallsNorEmptiesTheOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newSpreadCache(t)
		c.change(func() { c.down[0] = true })
		c.tellRouter(1, lruOf(400))
		var total time.Duration
		for range 20 {
			keys, took := c.shrink()
			total += took
			if keys > 400 {
				t.Errorf("writers would wait at %d keys", keys)
			}
		}
		if total > 2*time.Second || min(c.keys[1], c.keys[2], c.keys[3]) < 95 {
			t.Errorf("after %v the shards have %v keys", total, c.keys)
		}

		synctest.Wait()
		c.change(func() { c.down[0] = false })
		for range 3 { // the request in the background ends, and the next one succeeds
			<-time.After(11 * time.Second)
			c.shrink()
		}
		if c.keys[0] > 400 {
			t.Errorf("the shard has returned, and the shards have %v keys", c.keys)
		}
	})
}

func TestARouterThatIsBehindWaitsForThePolicyAndEvictsByIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newSpreadCache(t)
		c.record = c.tellRouter(2, lruOf(400))
		c.change(func() { c.revision = 3 })
		if keys, took := c.shrink(); keys != 4000 || took != refusedPause {
			t.Errorf("a refused step has left %d keys, and has paused for %v", keys, took)
		}
		time.AfterFunc(time.Millisecond, func() { c.tellRouter(3, &pdpb.Quota{Keys: 400}) })
		if _, took := c.shrink(); took != time.Millisecond {
			t.Errorf("the new policy has ended the pause after %v", took)
		}
		if keys, _ := c.shrink(); keys != 4000 {
			t.Errorf("the former quota has evicted under the new revision: %d keys are left", keys)
		}
		c.tellRouter(4, lruOf(2000))
		if keys, _ := c.shrink(); keys < 1900 || keys > 2000 {
			t.Errorf("the current quota has left %d keys", keys)
		}
	})
}

func TestACacheBelowItsQuotaAsksNoShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newSpreadCache(t)
		c.change(func() { c.keys, c.requests = [4]uint64{500, 500, 500, 500}, 0 })
		size, _ := c.shrink()
		c.evictor.Removals(t.Context(), guard.NamespaceOf(c.record))
		evicted, expired := c.evictor.Removals(t.Context(), guard.NamespaceOf(c.record))
		if size != 2000 || evicted != 3 || expired != 4 || c.requests > 0 {
			t.Errorf("%d keys, %d evicted and %d expired, after %d requests to shards", size, evicted, expired, c.requests)
		}
		c.change(func() { c.down[2] = true })
		if size, _ := c.shrink(); size != 2000 {
			t.Errorf("%d keys with an unavailable shard", size)
		}
	})
}
