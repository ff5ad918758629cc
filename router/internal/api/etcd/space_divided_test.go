package etcd

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace"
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

// stopDeletion begins a divided deletion, whose sender stops after the first of its writes. The result lets it finish.
func stopDeletion(f *fixture) (finish func() error) {
	for i := range 7 {
		f.put(fmt.Sprint("k", i), "v")
	}
	resume, deleted := make(chan struct{}), make(chan error, 1)
	f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		response := apply()
		if out, _ := core.DecodeOutcome(response.GetGeneric().GetText()); out.Pending {
			<-resume
		}
		return response
	})
	go func() {
		_, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		deleted <- err
	}()
	synctest.Wait()
	f.shard.intercept(nil)
	return func() error {
		close(resume)
		return <-deleted
	}
}

func TestASenderLearnsOfDamageThatTheTimerHasMet(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		finish := stopDeletion(f)
		f.shard.store.Put(string(core.Prefix(keyspace.EtcdPrefix(DefaultNamespace)).Operations()), "damaged")
		f.shard.advance(3 * time.Second)
		if err := finish(); !strings.Contains(status.Convert(err).Message(), core.Damaged.Error()) {
			t.Errorf("the deletion gets %v", err)
		}
	})
}

func TestAWriteBehindPausedWorkIsRefusedLikeAnyOther(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	readOnly := &kvpb.Mode{Kind: kvpb.ModeKind_MODE_KIND_READ_ONLY, Epoch: 1}
	gate := &kvpb.Gate{Prefix: keyspace.Namespace{Name: DefaultNamespace}.Prefix(), Kind: kvpb.GateKind_GATE_KIND_CLOSED, Epoch: 1}
	for name, pause := range map[string]*kvpb.Request{
		"a read-only shard": {Call: &kvpb.Request_SetMode{SetMode: &kvpb.SetModeRequest{Mode: readOnly}}},
		"a gate":            {Call: &kvpb.Request_SetGate{SetGate: &kvpb.SetGateRequest{Gate: gate}}},
	} {
		inBubble(t, Config{}, func(t *testing.T, f *fixture) {
			finish, refused := stopDeletion(f), make(chan error)
			go func() {
				_, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("z")})
				refused <- err
			}()
			synctest.Wait()
			began := time.Now()
			_, err := f.shard.Do(f.ctx, pause)
			f.check(err)
			if err := <-refused; err == nil || time.Since(began) > 2*stalledAfter+busyPatience {
				t.Errorf("with %s, the put gets %v after %v", name, err, time.Since(began))
			}
			if finish() == nil {
				t.Errorf("with %s, the deletion succeeds", name)
			}
		})
	}
}
