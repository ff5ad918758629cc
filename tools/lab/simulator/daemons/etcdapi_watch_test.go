package daemons

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

func TestEtcdEndedWatchFreesEverythingAndDisturbsNoOther(t *testing.T) {
	var wire *wiretap
	withEtcd(t, 1, func(s *etcdScene) {
		s.put("k", "1")
		s.get("k")
		idle := etcdGoroutines()
		staying, leaving := s.newClient(s.routers[1]), s.newClient(s.routers[1])
		kept := s.watch(staying, "k", 0)
		shared, err := pb.NewWatchClient(staying.ActiveConnection()).Watch(s.ctx)
		s.must(err)
		for id := range int64(2) {
			s.must(shared.Send(createRequest(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 1 + id})))
		}
		for range 20 {
			s.watch(leaving, "k", 0)
		}
		s.must(shared.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 1}}}))
		for !s.receive(shared).Canceled {
		}
		leaving.Close()
		s.put("k", "2")
		s.wantEvents(kept, "3 PUT k=2 was 1")
		if r := s.receive(shared); r.WatchId != 2 || len(r.Events) != 1 {
			s.t.Errorf("the other watch of the stream gets %v", r)
		}
		if etcdGoroutines() <= idle {
			s.t.Fatal("the test does not see the goroutines of watches")
		}

		staying.Close()
		time.Sleep(2 * time.Minute) // in virtual time, until the router has stopped following the etcd
		wire.take()
		time.Sleep(time.Minute) // in virtual time
		if n, waits := etcdGoroutines(), wire.take()[storeRequest+"wait"]; n > idle || waits > 0 {
			s.t.Errorf("without watches there are %d goroutines in place of %d, and %d waits in a minute", n, idle, waits)
		}
	}, func(t *testing.T, site *Site) { wire = tapNetwork(t, site) })
}

// etcdGoroutines counts the goroutines that are in the code of etcd's API, or were started by it.
func etcdGoroutines() (n int) {
	synctest.Wait()
	stacks := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "router/internal/api/etcd.") {
			n++
		}
	}
	return n
}

func TestEtcdWatchBelowTheFloorFailsBeforeAnyEvent(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.watch(s.b, "k", 0) // With it, the second router has the compacted events in memory.
		first := s.put("k", "1")
		s.put("k", "2")
		floor := s.put("k", "3")
		s.compact(floor)
		for _, router := range s.routers {
			stream := s.openWatch(router, &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: first})
			if created, r := s.receive(stream), s.receive(stream); !created.Created || !r.Canceled || r.CompactRevision != floor || len(r.Events) > 0 {
				s.t.Errorf("below the floor: %v, then %v", created, r)
			}
			if r := s.receive(s.openWatch(router, &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: -1})); !r.Canceled || len(r.Events) > 0 {
				s.t.Errorf("with a negative start: %v", r)
			}
		}
	})
}

func TestEtcdWatchAtTheFloorGetsItsDeletionsAndPreviousValuesOnlyAboveIt(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.watch(s.b, "k", 0) // With it, the second router has the previous values in memory.
		s.commit(clientv3.OpPut("k/a", "1"), clientv3.OpPut("k/b", "1"), clientv3.OpPut("k/c", "1"))
		floor := s.commit(clientv3.OpDelete("k/a"), clientv3.OpPut("k/b", "2")).Header.Revision
		s.commit(clientv3.OpPut("k/b", "3"), clientv3.OpDelete("k/c"))
		s.compact(floor)
		for range 2 {
			for _, c := range []*clientv3.Client{s.a, s.b} {
				s.wantEvents(s.watch(c, "k", floor),
					"3 DELETE k/a=", "3 PUT k/b=2", "4 PUT k/b=3 was 2", "4 DELETE k/c= was 1")
			}
			time.Sleep(trimTime) // in virtual time
			s.restart(0, s.routers[0])
		}
	})
}

// etcd's check for duplicate keys overlooks the deletion of all keys from some key on.
func TestEtcdPreviousValuesAreFromBeforeTheRevision(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.commit(clientv3.OpPut("k/a", "1"), clientv3.OpPut("k/c", "1"))
		responses, deleteAll := s.watch(s.b, "k", 0), clientv3.OpDelete("k", clientv3.WithFromKey())
		s.commit(clientv3.OpPut("k/a", "2"), clientv3.OpPut("k/b", "2"), deleteAll, clientv3.OpPut("k/c", "2"), deleteAll)
		s.wantEvents(responses,
			"3 PUT k/a=2 was 1", "3 PUT k/b=2", "3 DELETE k/a= was 1", "3 DELETE k/b=", "3 DELETE k/c= was 1", "3 PUT k/c=2", "3 DELETE k/c= was 1")
	})
}

func TestEtcdProgressNeverOvertakesAnEvent(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		const keys = 3000
		last := s.fill(keys)
		stream := s.openWatch(s.routers[1], &pb.WatchCreateRequest{Key: []byte("k/"), RangeEnd: []byte("k0"), StartRevision: 1, ProgressNotify: true})
		go func() {
			for stream.Send(progressRequest()) == nil {
				time.Sleep(3 * time.Millisecond) // in virtual time
			}
		}()
		var received, progress int64
		for progress < last {
			switch r := s.receive(stream); {
			case len(r.Events) > 0:
				received = r.Events[len(r.Events)-1].Kv.ModRevision
			case !r.Created:
				progress = r.Header.Revision
			}
			if progress > max(1, received) {
				s.t.Fatalf("progress to revision %d follows the events of %d", progress, received)
			}
		}
	})
}

func TestEtcdWatchAheadOfItsRouterGetsNothingEarlier(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.watch(s.b, "other", 0) // With it, the second router follows the etcd.
		reconnect := s.routers[1].Begin(pairs.CutOff)
		s.put("k", "1")
		start := s.put("k", "2") + 2
		stream := s.openWatch(s.routers[1], &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: start, ProgressNotify: true})
		s.must(stream.Send(progressRequest()))
		time.Sleep(time.Second) // in virtual time
		reconnect()
		time.Sleep(20 * time.Second) // in virtual time, for some progress notifications
		s.put("k", "3")
		s.put("k", "4")
		// A client resumes after the revision of a progress notification, so an early one would move its watch back.
		for r := s.receive(stream); len(r.Events) == 0 || r.Events[0].Kv.ModRevision != start; r = s.receive(stream) {
			if r.Canceled || len(r.Events) > 0 || (!r.Created && r.Header.Revision < start-1) {
				s.t.Fatalf("a watch from revision %d gets %v", start, r)
			}
		}
	})
}

func TestEtcdSlowWatchSkipsNoEventAndHarmsNoOther(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 1, func(s *etcdScene) {
		const puts = 80 // of 1 MB, which is more than a router keeps for its watches
		slow, quick := s.openWatch(s.routers[1], &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2}), s.watch(s.b, "k", 0)
		value := strings.Repeat("v", 1_000_000)
		for range puts {
			if revision, r := s.put("k", value), <-quick; len(r.GetEvents()) != 1 || r.Events[0].Kv.ModRevision != revision {
				s.t.Fatalf("at revision %d, the quick watch gets %d events", revision, len(r.GetEvents()))
			}
		}
		for next := int64(2); next < 2+puts; {
			r := s.receive(slow)
			for _, e := range r.Events {
				if e.Kv.ModRevision != next || len(e.Kv.Value) != len(value) {
					s.t.Fatalf("in place of revision %d comes %s", next, describeEvent(e))
				}
				next++
			}
			if r.Canceled {
				s.t.Fatal(r)
			}
		}
	})
}

func TestEtcdLargeRepliesStarveNoWatch(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 1, func(s *etcdScene) {
		for i := range 8 {
			s.put(fmt.Sprint("large/", i), strings.Repeat("v", 1_000_000))
		}
		// The lists share the first watch's connection, and never read their replies.
		conn := s.dialEtcd(s.routers[1], s.site.Dial())
		var streams []pb.Watch_WatchClient
		for _, c := range []*grpc.ClientConn{conn, s.dialEtcd(s.routers[1], s.site.Dial())} {
			stream, err := pb.NewWatchClient(c).Watch(s.ctx)
			s.must(err)
			s.must(stream.Send(createRequest(&pb.WatchCreateRequest{Key: []byte("k")})))
			s.receive(stream)
			streams = append(streams, stream)
		}
		for range 40 {
			list, err := conn.NewStream(s.ctx, &grpc.StreamDesc{}, "/etcdserverpb.KV/Range")
			s.must(err)
			s.must(list.SendMsg(&pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}))
		}
		for round := range 12 {
			if round == 5 { // After 3 s, the router closes the connection that hoards its memory.
				streams = streams[1:]
			}
			time.Sleep(500 * time.Millisecond) // in virtual time
			revision, written := s.put("k", strings.Repeat("v", 200_000)), time.Now()
			for _, stream := range streams {
				if r := s.receive(stream); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != revision || time.Since(written) > time.Second {
					s.t.Fatalf("after %v come %d events", time.Since(written), len(r.Events))
				}
			}
		}
	})
}

// Each of these events may take writes back. Their revisions must not be used again, and nothing may go on as if it had not happened.
func TestEtcdRestoreOrRecoveryRaisesTheRevisionAndEndsOldWatches(t *testing.T) {
	for name, prepare := range map[string]func(*etcdScene) (takeBack func()){
		"restore": func(s *etcdScene) func() {
			dir := s.t.TempDir()
			s.must(s.miructl(s.ctx, "backup create", dir))
			return func() { s.must(s.miructl(s.ctx, "backup restore --namespace etcd --replace --yes", dir)) }
		},
		"power failure without syncs": func(s *etcdScene) func() {
			s.syncAtIntervals()
			return s.losePower
		},
		"power failure that loses nothing": func(s *etcdScene) func() {
			s.syncAtIntervals()
			return func() {
				time.Sleep(5 * time.Second) // in virtual time, until the stores have synced
				s.losePower()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEtcd(t, 3, func(s *etcdScene) {
				kept := s.put("k", "kept")
				s.put("leased", "", clientv3.WithLease(s.grant(120)))
				takeBack := prepare(s)
				old := s.watch(s.b, "k", 0)
				lost := s.put("k", "lost")
				s.wantEvents(old, "4 PUT k=lost was kept")
				takeBack()

				// The watch learns of it without another call.
				r := <-old
				if !r.GetCanceled() || r.CompactRevision <= lost || len(r.Events) > 0 {
					s.t.Fatalf("the old watch gets %v", r)
				}
				now := s.get("k")
				// A periodic sync may have saved the last write from the power failure.
				if at := now.Kvs[0].ModRevision; now.Header.Revision < lost+1<<30 || (at != kept && (at != lost || name == "restore")) {
					s.t.Fatalf("after revision %d: %v", lost, now)
				}
				if _, err := s.a.Get(s.ctx, "k", clientv3.WithRev(lost)); !errors.Is(err, rpctypes.ErrCompacted) {
					s.t.Errorf("a read of the lost revision: %v", err)
				}
				next := now.Header.Revision + 1
				s.wantEvents(s.watch(s.b, "leased", next), fmt.Sprint(next, " DELETE leased= was "))
			})
		})
	}
}

// After its first jump the revision is ahead of the clock, so two restores of one backup start from the same number.
func TestEtcdRepeatedRestoresUseNoRevisionTwice(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		var used int64
		for range 3 {
			dir := s.t.TempDir()
			s.must(s.miructl(s.ctx, "backup create", dir))
			for range 2 {
				s.must(s.miructl(s.ctx, "backup restore --namespace etcd --replace --yes", dir))
				revision := s.put("k", "")
				if revision <= used {
					s.t.Fatalf("revision %d follows %d", revision, used)
				}
				used = revision
			}
		}
	})
}

func TestEtcdGapInRevisionsStallsNoWatchAndCreatesNoRecords(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		s.fill(10)
		s.losePower()
		s.await(time.Second, func() error { return s.miructl(s.ctx, "kv scan --limit 1") })
		floor := s.get("k").Header.Revision
		if floor < 1<<30 {
			s.t.Fatalf("the recovery has left no gap: the revision is %d", floor)
		}
		responses := s.watch(s.b, "k", floor)
		s.wantEvents(responses, fmt.Sprint(s.put("k/00000", "new"), " PUT k/00000=new was v"))
		s.awaitOnlyKeys(10)
	})
}
