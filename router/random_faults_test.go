package router_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// Stores restart, leaders move and routes lag. Acknowledged writes must be applied once,
// refused ones never, unknown ones at most once. The test runs until an applied write has been
// retried.
func TestOutcomesAreCorrectUnderRandomFaults(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{DefaultTimeout: 2 * time.Second})
		kv := h.Client(t, client.Options{Timeout: 2 * time.Second})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			time.Sleep(time.Millisecond) // a store that is killed meanwhile loses the response
			return nil, false
		})
		calm, end := context.WithTimeout(context.Background(), time.Minute)
		defer end()
		var weather, callers sync.WaitGroup
		weather.Go(func() { storm(calm, h) })

		var mu sync.Mutex
		told := map[string]error{}
		for caller := range 32 {
			callers.Go(func() {
				for i := 0; calm.Err() == nil; i++ {
					key := fmt.Sprintf("%d/%d", caller, i)
					_, err := kv.Increment(context.Background(), []byte(key), 1)
					mu.Lock()
					told[key] = err
					mu.Unlock()
				}
			})
		}
		<-time.After(3 * time.Second)
		for h.Replayed() == 0 && calm.Err() == nil {
			<-time.After(20 * time.Millisecond)
		}
		end()
		callers.Wait()
		weather.Wait()
		acknowledged, unknown := 0, 0
		for key, err := range told {
			applied := h.Applied(key)
			switch {
			case err == nil:
				acknowledged++
				if applied != 1 {
					t.Errorf("safety violation: %s was acknowledged and applied %d times", key, applied)
				}
			case errors.Is(err, client.ErrRefused):
				if applied != 0 {
					t.Errorf("safety violation: %s was refused (%v) and applied %d times", key, err, applied)
				}
			default:
				unknown++
				if applied > 1 {
					t.Errorf("safety violation: %s is unknown (%v) and was applied %d times", key, err, applied)
				}
			}
		}
		t.Logf("%d calls: %d acknowledged, %d unknown", len(told), acknowledged, unknown)
		if acknowledged == 0 || h.Replayed() == 0 {
			t.Error("the storm proved nothing")
		}
	})
}

// storm lets no store rest until ctx ends, and leaves all of them alive.
func storm(ctx context.Context, h *livetest.Fixture) {
	gust := time.NewTicker(20 * time.Millisecond)
	defer gust.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		store := h.Stores[rand.N(3)]
		store.Kill()
		h.Lead(ident.ShardID(rand.N(4)+1), ident.StoreID(rand.N(3)+1))
		<-gust.C
		store.Start()
		if n%5 == 0 {
			h.Publish()
		}
		<-gust.C
	}
}
