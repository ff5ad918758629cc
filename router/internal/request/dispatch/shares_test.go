package dispatch_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestBusyHitsOnlyTheTenantsThatFillTheRouter(t *testing.T) {
	for name, c := range map[string]struct {
		slots, tenants int
		storeIsBusy    bool
	}{
		"the router's slots": {slots: 256, tenants: 1},
		"many tenants":       {slots: 256, tenants: 20},
		"a store's stream":   {slots: 9000, tenants: 1},
		"waiting requests":   {slots: 256, tenants: 1, storeIsBusy: true},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := openWithSlots(t, 1, c.slots)
				h.put(t, "k", "v")
				quietAttempts := 0
				h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
					isQuiet := bytes.Contains(r.GetPut().GetKey(), []byte("quiet"))
					if !c.storeIsBusy {
						return nil, !isQuiet
					}
					if isQuiet {
						quietAttempts++
					}
					return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "busy")), !isQuiet || quietAttempts == 1
				})
				responses := make(chan *kvpb.Response, 2*c.slots)
				for i := range cap(responses) {
					put := &kvpb.PutRequest{Key: fmt.Appendf(nil, "{__ns:greedy%d__}0:k", i%c.tenants)}
					h.kv.dispatcher.Start(guard.Trusted(t.Context()), &kvpb.Request{Call: &kvpb.Request_Put{Put: put}},
						time.Now().Add(time.Second), func(r *kvpb.Response) { responses <- r })
				}
				synctest.Wait()
				if n := int(h.kv.dispatcher.Inflight()); n > c.slots+c.slots/8 || (c.tenants == 1 && !c.storeIsBusy && n != c.slots) {
					t.Errorf("%d requests are in flight", n)
				}
				began := time.Now()
				for range c.slots / 4 {
					h.put(t, "{__ns:quiet__}0:k", "v")
				}
				if took := time.Since(began); took >= time.Second/2 {
					t.Errorf("the quiet tenant has waited for %v of virtual time", took)
				}
				for range cap(responses) {
					<-responses
				}
			})
		})
	}
}
