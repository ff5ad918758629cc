package dispatch_test

import (
	"net"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestARenewalPassesAFullRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const slots = 16
		h := openWithSlots(t, 1, slots)
		h.put(t, "lock", "me")
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return nil, string(r.GetExpire().GetKey()) != "lock"
		})
		ctx := admitted(t.Context(), guard.Open().NewCaller(protocol.GRPC, &net.TCPAddr{}))
		expire := func(key string, c *kvpb.Condition) <-chan *kvpb.Response {
			responses := make(chan *kvpb.Response, 1)
			r := &kvpb.ExpireRequest{Key: []byte(key), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 5000}}, Condition: c}
			h.kv.dispatcher.Start(ctx, &kvpb.Request{Call: &kvpb.Request_Expire{Expire: r}}, time.Now().Add(time.Second), func(r *kvpb.Response) { responses <- r })
			return responses
		}
		isBusy := func(r <-chan *kvpb.Response) bool { return (<-r).GetError().GetReason() == kvpb.Reason_REASON_BUSY }
		own := &kvpb.Condition{Is: &kvpb.Condition_Value{Value: []byte("me")}}
		for range slots {
			expire("unanswered", nil)
		}
		if !isBusy(expire("lock", nil)) {
			t.Error("an ordinary write passes")
		}
		for range slots {
			if r := <-expire("lock", own); !r.GetExpire().GetApplied() {
				t.Fatalf("a renewal gets %v", r)
			}
		}
		expire("unanswered", own)
		last := expire("unanswered", own)
		if !isBusy(expire("lock", own)) {
			t.Error("renewals have no bound")
		}
		<-last
	})
}
