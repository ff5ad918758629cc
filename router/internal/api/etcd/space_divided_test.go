package etcd

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

func TestClientsSeeADividedDeletionAsOneRevision(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		const keys = 7
		var before int64
		for i := range keys {
			before = f.put(fmt.Sprint("k", i), "v")
		}
		// The deletion stops after the first of its writes.
		resume, stopped := make(chan struct{}), false
		f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			response := apply()
			if out, _ := core.DecodeOutcome(response.GetGeneric().GetText()); out.Pending && !stopped {
				stopped = true
				<-resume
			}
			return response
		})
		var deleted *pb.DeleteRangeResponse
		var failure error
		go func() {
			deleted, failure = f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
		}()
		synctest.Wait()
		f.shard.intercept(nil)

		other := attach(t, f.shard, Config{})
		other.server.spaces.get(DefaultNamespace, 7).stamped.Store(f.server.spaces.get(DefaultNamespace, 7).stamped.Load())
		watch, after := other.watch(keysFrom("k", "l", 0)), int64(0)
		go func() { after = other.put("z", "") }()
		watch.drain()
		watch.requestProgress()
		if got := other.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}); len(got.Kvs) != keys || got.Header.Revision != before {
			t.Errorf("a read gets %v", got)
		}
		if got := watch.drain(); len(got) != 1 || len(got[0].Events) > 0 || got[0].Header.Revision != before || !stopped {
			t.Errorf("a watch gets %v", got)
		}

		close(resume)
		time.Sleep(time.Second) // in virtual time
		synctest.Wait()
		f.check(failure)
		if deleted.Deleted != keys || len(deleted.PrevKvs) != keys || deleted.Header.Revision != before+1 || after != before+2 {
			t.Errorf("the deletion gets %v, and the put revision %d", deleted, after)
		}
		if got := watch.drain(); len(got) != 1 || len(got[0].Events) != keys {
			t.Errorf("a watch gets %v", got)
		}
	})
}

func TestALeaseListsNoPartOfADividedDeletion(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.grant(1, 10)
		for _, key := range []string{"k1", "k2", "k3", "k4", "k5", "z"} {
			_, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte(key), Lease: 1})
			f.check(err)
		}
		f.wantLease(1, "9 of 10 s, [k1 k2 k3 k4 k5 z]")
		f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			response := apply()
			if out, _ := core.DecodeOutcome(response.GetGeneric().GetText()); out.Pending {
				time.Sleep(100 * time.Millisecond) // in virtual time
			}
			return response
		})
		deleted := make(chan error)
		go func() {
			_, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
			deleted <- err
		}()
		synctest.Wait()
		f.wantLease(1, "9 of 10 s, [z]")
		f.check(<-deleted)
	})
}
