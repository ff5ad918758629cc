package router_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestWithoutAuthenticationNoNamespaceTakesAllScans(t *testing.T) {
	for _, greedy := range []string{"shop", ""} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
				Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2}},
			})
			h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				return nil, bytes.HasSuffix(r.GetScanPage().GetStart(), []byte("unanswered"))
			})
			var scans sync.WaitGroup
			defer scans.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c := h.Client(t, client.Options{Namespace: greedy})
			for range 100 {
				scans.Go(func() { _, _ = c.Count(ctx, client.Range{Prefix: []byte("unanswered")}) })
			}
			synctest.Wait()
			wiki := h.Client(t, client.Options{Namespace: "wiki"})
			if _, err := wiki.Count(livetest.Within(t, time.Second), client.Range{}); err != nil {
				t.Errorf("beside the scans of %q: %v", greedy, err)
			}
		})
	}
}
