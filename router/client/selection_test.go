package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

func registerPlainKV(f *fake, service kvpb.KVServer) {
	plain := kvpb.KV_ServiceDesc
	plain.ServiceName = plainkeys.Service
	f.server.RegisterService(&plain, service)
}

// newRouter confirms every selection.
type newRouter struct{ *fake }

func (newRouter) BatchGet(ctx context.Context, _ *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	return &kvpb.BatchGetResponse{}, grpc.SetHeader(ctx, metadata.Pairs(plainkeys.PrefixHeader, `""`))
}

// oldRouter refuses every call with a selection, and counts three kinds of them.
type oldRouter struct {
	kvpb.UnimplementedKVServer
	watches, scans, deletions atomic.Int32
}

func refuseUnknown(calls *atomic.Int32) error {
	calls.Add(1)
	return status.Error(codes.Unimplemented, "unknown service")
}

func (o *oldRouter) Watches(kvpb.KV_WatchesServer) error { return refuseUnknown(&o.watches) }

func (o *oldRouter) Scan(*kvpb.ScanRequest, kvpb.KV_ScanServer) error { return refuseUnknown(&o.scans) }

func (o *oldRouter) DeleteRange(*kvpb.DeleteRangeRequest, kvpb.KV_DeleteRangeServer) error {
	return refuseUnknown(&o.deletions)
}

func TestCallsWithASelectionWaitForANewRouterBesideAnOldOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		data, refused := newData(), &oldRouter{}
		old := serveWith(data, "", func(f *fake) { registerPlainKV(f, refused) })
		t.Cleanup(old.server.Stop)
		startNew := func(addr string) *fake {
			f := serveWith(data, addr, func(f *fake) { registerPlainKV(f, newRouter{f}) })
			t.Cleanup(f.server.Stop)
			return f
		}
		current := startNew("")
		c := open(t, client.Options{PlainKeys: true, Timeout: time.Minute}, current, old)
		current.server.Stop()

		calls := map[*atomic.Int32]func() error{
			&refused.watches: func() error {
				for _, err := range c.Watch(t.Context(), client.Watch{}) {
					return err
				}
				return nil
			},
			&refused.scans: func() error {
				for _, err := range c.Scan(t.Context(), client.Range{}) {
					return err
				}
				return nil
			},
			&refused.deletions: func() error {
				_, err := c.DeletePrefix(t.Context(), []byte("k"), nil)
				return err
			},
		}
		ended := make(chan error, len(calls))
		for refusals, call := range calls {
			go func() { ended <- call() }()
			waittest.Until(t, "the old router has refused the call three times", func() bool { return refusals.Load() >= 3 || len(ended) > 0 })
		}
		startNew(current.addr)
		for range calls {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	})
}
