package guard_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// slowCache has keys of 100 bytes, of which it evicts at most perStep in each step of 10 ms.
type slowCache struct {
	mu                  sync.Mutex
	keys, most, perStep uint64
	exhausted           bool
}

const fittingKeys = 1000

var (
	byStorage = &pdpb.Quota{StorageBytes: 100 * fittingKeys, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}
	byKeys    = &pdpb.Quota{Keys: fittingKeys, Eviction: pdpb.Eviction_EVICTION_VOLATILE_LRU}
	cacheSet  = writing("k", write.Write{Op: command.Put, Value: make([]byte, 99)})
)

func cachePolicy(quota *pdpb.Quota) *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "cache", Id: 1, Quota: quota}}}
}

func (s *slowCache) shrink(ctx context.Context, _ *pdpb.Namespace) (guard.CacheSize, error) {
	s.mu.Lock()
	if s.keys > fittingKeys {
		s.keys -= min(s.perStep, s.keys-fittingKeys)
	}
	size := guard.CacheSize{Keys: s.keys, Bytes: 100 * s.keys, Exhausted: s.exhausted}
	s.mu.Unlock()
	select {
	case <-time.After(10 * time.Millisecond):
	case <-ctx.Done():
	}
	return size, nil
}

// router starts one of so many routers.
func (s *slowCache) router(t *testing.T, quota *pdpb.Quota, routers int) (*guard.Guard, *guard.Caller) {
	g, _ := enforcing(cachePolicy(quota))
	g.ShareAmong(routers)
	go g.CountData(t.Context(), guard.Sources{Shrink: s.shrink}, slog.New(slog.DiscardHandler))
	c := connect(g)
	c.SetDefaultNamespace("cache")
	synctest.Wait()
	return g, c
}

func (s *slowCache) write(c *guard.Caller) *kvpb.ErrorDetail {
	if d := c.Authorize("set", cacheSet); d != nil {
		return d
	}
	r, d := c.ReserveFor("set", cacheSet, nil)
	if d != nil {
		return d
	}
	defer r.Settle()
	<-time.After(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys++
	s.most = max(s.most, s.keys)
	return nil
}

func (s *slowCache) writeFrom(t *testing.T, callers []*guard.Caller, each int) {
	var writers sync.WaitGroup
	for i := range 200 {
		writers.Go(func() {
			for range each {
				if d := s.write(callers[i%len(callers)]); d != nil {
					t.Error(d)
					return
				}
			}
		})
	}
	writers.Wait()
}

func TestWritersThatOutrunEvictionWait(t *testing.T) {
	for _, quota := range []*pdpb.Quota{byStorage, byKeys} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := &slowCache{perStep: 3}
			var callers []*guard.Caller
			for range 3 {
				_, c := s.router(t, quota, 3)
				callers = append(callers, c)
			}
			s.writeFrom(t, callers, 5*fittingKeys/200)
			if s.most > fittingKeys*1.1 {
				t.Errorf("%v: the cache has had %d keys", quota, s.most)
			}
		})
	}
}

func TestWritersGoOnWhileACacheShrinksToALowerQuota(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &slowCache{keys: 100 * fittingKeys, perStep: 10}
		_, c := s.router(t, byStorage, 1)
		s.writeFrom(t, []*guard.Caller{c}, 10)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.keys < 50*fittingKeys || s.keys > 99*fittingKeys {
			t.Errorf("the writers have ended at %d keys", s.keys)
		}
	})
}

func TestTheJobsOfOneCommitDoNotWaitForEachOther(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &slowCache{}
		_, c := s.router(t, byStorage, 1)
		expect(t, c, allowed, cacheSet)
		var growth guard.Growth
		growth.Add(cacheSet, guard.NoMove)
		began := time.Now()
		for range 200 {
			r, d := c.Reserve("commit", &growth, nil)
			if d != nil || time.Since(began) > 0 {
				t.Fatalf("after %v: %v", time.Since(began), d)
			}
			defer r.Settle()
		}
	})
}

func TestACacheRefusesWritesOnlyIfItCannotEvict(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &slowCache{keys: 2 * fittingKeys}
		g, c := s.router(t, byKeys, 1)
		pass(time.Second)
		if d := s.write(c); d.GetReason() != kvpb.Reason_REASON_BUSY {
			t.Errorf("while eviction makes no progress: %v", d)
		}
		s.mu.Lock()
		s.exhausted = true
		s.mu.Unlock()
		pass(time.Second)
		expect(t, c, full, cacheSet)

		s.mu.Lock()
		s.exhausted = false
		s.mu.Unlock()
		time.AfterFunc(time.Second, func() { g.Enforce(cachePolicy(nil)) })
		if d := s.write(c); d != nil {
			t.Errorf("a write that has waited until the quota was removed: %v", d)
		}
	})
}

func TestACacheIsStillShrunkAfterItsPolicyWasOutdated(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, p := &slowCache{perStep: fittingKeys}, cachePolicy(byKeys)
		p.Enabled = true
		g, _ := enforcing(p)
		log := slog.New(slog.DiscardHandler)
		go g.CountData(t.Context(), guard.Sources{Shrink: s.shrink}, log)
		go g.LimitAge(t.Context(), time.Minute)
		pass(2 * time.Minute)
		if g.Suspension() == nil {
			t.Fatal("the policy is not outdated")
		}
		g.Enforce(nil)
		s.mu.Lock()
		s.keys = 2 * fittingKeys
		s.mu.Unlock()
		pass(20 * time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.keys != fittingKeys {
			t.Errorf("the cache has %d keys", s.keys)
		}
	})
}
