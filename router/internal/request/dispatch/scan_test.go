package dispatch_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// Store 1 fails a page, and store 2 answers it. A deposed leader leaves out the target.
func TestAMergedPageProvesALeaderOnlyIfItCoversTheTarget(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for leftOut, leader := range map[uint64]ident.StoreID{1: 1, 2: 2} {
			h := open(t, 1)
			h.Play(func(store ident.StoreID, _ *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				if store != 2 {
					return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "as the test says")), true
				}
				page := &kvpb.ScanPageResponse{Merged: true, LeftOut: []uint64{leftOut}}
				return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}, true
			})
			d := h.kv.dispatcher
			table, _ := d.Routes()
			responses := make(chan *kvpb.Response, 1)
			d.StartPinned(guard.Trusted(t.Context()), dispatch.Pinned{
				Pin:      parts.PinOf(table.Shard(1)),
				Request:  &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{}}},
				Deadline: time.Now().Add(10 * time.Second),
				Respond:  func(r *kvpb.Response) { responses <- r },
			})
			if r := <-responses; r.GetError() != nil {
				t.Fatal(r)
			}
			if table, _ = d.Routes(); table.Shard(1).Leader != leader {
				t.Errorf("after a page without shard %d, the route names store %d; want %d", leftOut, table.Shard(1).Leader, leader)
			}
		}
	})
}
