package dispatch_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
)

func TestARequestOfAnUnknownKindReachesNoStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		future := &kvpb.Request{Call: &kvpb.Request_Generic{Generic: &kvpb.GenericWrite{Op: 200, Key: []byte("k")}}}
		for _, req := range []*kvpb.Request{{}, future} {
			_, err := h.kv.do(within(t, 10*time.Second), req)
			if reasonOf(t, err) != kvpb.Reason_REASON_UNIMPLEMENTED {
				t.Errorf("%v: %v", req, err)
			}
		}
		if n := h.Asked(1); n > 0 {
			t.Errorf("the leader got %d requests", n)
		}
	})
}

func TestAPinnedRequestMovesIfTheRangeOfItsShardHasChanged(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 1)
		table, _ := h.kv.dispatcher.Routes()
		current := parts.PinOf(table.Routes()[0])
		outdated := parts.Pin{Shard: current.Shard, Version: current.Version - 1}
		for pin, want := range map[parts.Pin]bool{current: false, outdated: true} {
			moved := make(chan bool, 1)
			h.kv.dispatcher.StartPinned(guard.Trusted(t.Context()), dispatch.Pinned{
				Pin: pin, Deadline: time.Now().Add(10 * time.Second),
				Request: &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Limit: 1, MaxBytes: 1 << 10}}},
				Respond: func(*kvpb.Response) { moved <- false },
				Moved:   func(*parts.Doubt) { moved <- true },
			})
			if got := <-moved; got != want || h.kv.dispatcher.Inflight() != 0 {
				t.Errorf("pinned to %v: moved is %v, and %d requests are in flight", pin, got, h.kv.dispatcher.Inflight())
			}
		}
	})
}
