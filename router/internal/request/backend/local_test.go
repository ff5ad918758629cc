package backend_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/routertest"
)

// startingStore learns its ID just after the first question for it.
type startingStore struct{ asked, connected atomic.Bool }

func (s *startingStore) Identity() (ident.ClusterID, ident.StoreID) {
	if !s.asked.Swap(true) {
		return 0, 0
	}
	return 0, 1
}

func (s *startingStore) Connect(ctx context.Context) (callstream.Wire, error) {
	s.connected.Store(true)
	return (&callstream.Serving{}).Connect(ctx), nil
}

func TestALocalStoreThatStartsDuringTheDialIsReachedWithoutTheSocket(t *testing.T) {
	cluster, local := routertest.New(t, 3, 1), &startingStore{}
	pool, err := backend.NewPool(backend.Config{Local: local})
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	pool.Keep(map[ident.StoreID]string{1: cluster.Stores[0].Addr})
	waittest.Until(t, "the pool connects in memory", local.connected.Load)
}
