package etcd

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAWatchGetsTheEventsThatItSelects(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		f.put("a", "0")
		withPrevious, noPut, noDelete := keysFrom("a", "c", 0), keysFrom("", "\x00", 0), keysFrom("b", "\x00", 2)
		withPrevious.PrevKv = true
		noPut.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
		noDelete.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}
		other := attach(f.t, f.shard, Config{})
		key, ranged, deletions, puts := f.watch(keysFrom("a", "", 0)), other.watch(withPrevious), f.watch(noPut), f.watch(noDelete)
		close(key.requests)
		f.put("a", "1")
		f.put("b", "2")
		f.put("c", "3")
		f.delete("a", "d")
		f.put("a", "4")
		key.want("0: a=1@2.3.2", "0: deleted a=@0.6.0", "0: a=4@7.7.1")
		ranged.want("0: a=1@2.3.2 a=0@2.2.1", "0: b=2@4.4.1", "0: deleted a=@0.6.0 a=1@2.3.2", "0: deleted b=@0.6.0 b=2@4.4.1", "0: a=4@7.7.1")
		deletions.want("0: deleted a=@0.6.0", "0: deleted b=@0.6.0", "0: deleted c=@0.6.0")
		puts.want("0: b=2@4.4.1", "0: c=3@5.5.1")
	})
}

func TestCreationAndCancellation(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		s := f.watches()
		for _, step := range []struct {
			r    *pb.WatchCreateRequest
			want string
		}{
			{&pb.WatchCreateRequest{WatchId: 1}, "1: created at 1"},
			{&pb.WatchCreateRequest{WatchId: 1}, "-1: refused: mvcc: duplicate watch ID provided on the WatchStream"},
			{keysFrom("b", "b", 0), "-1: refused: mvcc: watcher range is empty"},
			{keysFrom("a", "", -1), "-1: refused: etcdserver: mvcc: required revision has been compacted"},
			{keysFrom("a", "", 0), "0: created at 1"},
			{keysFrom("a", "", 0), "2: created at 1"},
		} {
			s.create(step.r)
			s.want(step.want)
		}
		s.cancel(0)
		s.want("0: canceled")
		s.cancel(0)
		f.put("a", "v")
		s.want("2: a=v@2.2.1")
	})
}

func TestStartRevisions(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		f.put("a", "1")
		f.put("b", "1")
		f.compact(f.delete("a", "b"))
		f.put("b", "2")
		f.shard.advance(2 * time.Minute) // Trimming passes.
		f = attach(f.t, f.shard, Config{})
		f.watch(keysFrom("a", "c", 3)).want("0: compacted at 4")
		atFloor := keysFrom("a", "c", 4)
		atFloor.PrevKv = true
		f.watch(atFloor).want("0: deleted a=@0.4.0", "0: b=2@3.5.2 b=1@3.3.1")

		future := f.watch(keysFrom("b", "", 7))
		f.put("b", "3")
		future.requestProgress()
		future.want()
		f.put("b", "4")
		future.want("0: b=4@3.7.4")
	})
}

// holdScans stalls the scans that a test selects, until the result is called.
func holdScans(f *fixture, selects func(*kvpb.ScanPageRequest) bool) (release func()) {
	released := make(chan struct{})
	f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if r.GetScanPage() != nil && selects(r.GetScanPage()) {
			<-released
		}
		return apply()
	})
	return func() { close(released) }
}

func isOldRead(r *kvpb.ScanPageRequest) bool { return len(r.End) == len(r.Start) }

func TestAWatchAheadOfItsRouterGetsNothingEarlier(t *testing.T) {
	inBubble(t, Config{ProgressInterval: 1500 * time.Millisecond}, func(t *testing.T, f *fixture) {
		f.watch(keysFrom("other", "", 0))
		release := holdScans(f, func(*kvpb.ScanPageRequest) bool { return true })
		f.put("a", "1")
		s := f.watch(&pb.WatchCreateRequest{Key: []byte("a"), ProgressNotify: true})
		s.requestProgress()
		time.Sleep(time.Second) // virtual time
		s.want()
		f.put("a", "2")
		release()
		if got := showWatchResponse(s.next()); fmt.Sprint(got) != "[0: a=2@2.3.2]" {
			t.Errorf("the first response was %q", got)
		}
	})
}

func TestProgressWaitsForAllEventsAndAnOldWatchDelaysNoOther(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		f.put("old", "1")
		release := holdScans(f, isOldRead)
		s := f.watch(keysFrom("old", "", 1))
		s.start(keysFrom("new", "", 0))
		f.put("new", "1")
		s.requestProgress()
		s.want("1: new=1@3.3.1")
		release()
		s.want("0: old=1@2.2.1", "-1: progress 3")
	})
}

func TestProgressIsLinearizableAndRequestsShareScans(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		streams := make([]testWatches, 100)
		for i := range streams {
			streams[i] = f.watch(keysFrom("a", "", 0))
		}
		synctest.Wait()
		// The Wait is not woken, like one at a deposed leader.
		f.shard.update(false, func() { f.shard.changed, f.shard.hook = make(chan struct{}), nil })
		revision := f.put("b", "v")
		requests, _ := f.shard.cost(func() {
			release := holdScans(f, func(*kvpb.ScanPageRequest) bool { return true })
			for _, s := range streams {
				s.requestProgress()
			}
			synctest.Wait()
			release()
			for _, s := range streams {
				s.want(fmt.Sprint("-1: progress ", revision))
			}
		})
		if requests > 2 {
			t.Errorf("100 requests for progress took %d round trips", requests)
		}
	})
}

func TestADeposedLeaderDelaysEventsOnlyUntilProgressIsRequested(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.put("a", "1")
		s := f.watch(keysFrom("a", "", 0))
		key := f.server.spaces.get(DefaultNamespace, 7).headKey
		head := f.shard.store.Get(string(key))
		outdated := &kvpb.ScanPageResponse{Records: []*kvpb.Record{{Key: key, Value: head.Value, Version: head.Version}}}
		f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			if r.GetScanPage().GetUnconfirmed() {
				return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: outdated}}
			}
			return apply()
		})
		attach(t, f.shard, Config{}).put("a", "2") // A router that had seen this revision would notice the deposed leader.
		s.want()
		s.requestProgress()
		s.want("0: a=2@2.3.2", "-1: progress 3")
		f.put("a", "3") // The deposed leader is now behind the follower, which notices that.
		s.want("0: a=3@2.4.3")
	})
}

func TestPeriodicProgressGoesToIdleWatches(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		s := f.watch(&pb.WatchCreateRequest{Key: []byte("a"), ProgressNotify: true})
		s.start(keysFrom("b", "", 0))
		f.put("a", "v")
		s.want("0: a=v@2.2.1")
		time.Sleep(DefaultProgressInterval) // virtual time
		s.want()
		f.put("c", "v")
		time.Sleep(DefaultProgressInterval) // virtual time
		s.want("0: progress 3")
	})
}

func TestAnIdleNamespaceCostsNothingAndTheLastWatchFreesEverything(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		canceled, left := f.watch(keysFrom("a", "b", 0)), f.watch(keysFrom("a", "b", 0))
		f.put("a", "v")
		canceled.want("0: a=v@2.2.1")
		if requests, _ := f.shard.cost(func() { time.Sleep(time.Hour) }); requests != 0 { // virtual time
			t.Errorf("an idle hour took %d requests", requests)
		}
		left.leave()
		f.put("a", "w")
		canceled.want("0: a=w@2.3.2")
		canceled.cancel(0)
		canceled.want("0: canceled")
		if hub := f.server.watches; len(hub.followers) != 0 || hub.recent.byOwner.Weight() != 0 || hub.count.Used() != 0 {
			t.Errorf("%d followers, %d bytes and %d watches are left", len(hub.followers), hub.recent.byOwner.Weight(), hub.count.Used())
		}
		canceled.start(keysFrom("a", "", 3))
		canceled.want("1: a=w@2.3.2")
	})
}

func TestABusyEtcdIsReadInBatches(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		const updates = 2000
		r := keysFrom("a", "", 0)
		r.PrevKv = true
		s := attach(t, f.shard, Config{}).watch(r)
		requests, _ := f.shard.cost(func() {
			go func() {
				for range updates {
					f.put("a", "v")
					time.Sleep(followInterval / 20) // virtual time
				}
			}()
			if got := revisionsOf(s.drain()); len(got) != updates {
				t.Errorf("got %d events", len(got))
			}
		})
		if reads := requests - updates; reads > updates/10 {
			t.Errorf("%d updates took %d reads", updates, reads)
		}
	})
}

func TestAJumpEndsOldWatchesAndStallsNoNewOne(t *testing.T) {
	for name, cause := range map[string]func(*fixture, []*kvpb.Record){
		"restore":  func(f *fixture, backup []*kvpb.Record) { f.shard.restore(backup) },
		"recovery": func(f *fixture, _ []*kvpb.Record) { f.shard.recover() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
				backup := f.shard.backup()
				s, idle := f.watch(keysFrom("a", "", 0)), f.watch(keysFrom("z", "", 0))
				f.put("a", "1")
				s.want("0: a=1@2.2.1")
				cause(f, backup)
				jumped := f.put("b", "1") - 1
				s.want(fmt.Sprint("0: compacted at ", jumped))
				s.start(keysFrom("b", "", jumped))
				s.want(fmt.Sprintf("1: b=1@%d.%[1]d.1", jumped+1))
				idle.want(fmt.Sprint("0: compacted at ", jumped))
			})
		})
	}
}

// A recovery that has kept every write leaves the head as it is. No lease expires before the jump, so the watch must cause it.
func TestAWatchAloneLearnsOfARecovery(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		s := f.watch(keysFrom("a", "", 0))
		f.grant(1, 10)
		_, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte("v"), Lease: 1})
		f.check(err)
		s.drain()
		f.shard.recover()
		r := s.next()
		if r == nil || !r.Canceled || r.CompactRevision < 1<<30 {
			t.Fatalf("after the recovery, the watch gets %v", r)
		}
		s.start(keysFrom("a", "", r.CompactRevision))
		f.shard.advance(11 * time.Second)
		s.want(fmt.Sprintf("1: deleted a=@0.%d.0", r.CompactRevision+1))
	})
}

func TestASplitCostsAnIdleWatchOneCheck(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		s := f.watch(keysFrom("a", "", 0))
		s.want()
		requests, _ := f.shard.cost(func() {
			f.shard.update(true, func() { f.shard.route.Generation++ })
			time.Sleep(time.Hour) // virtual time
		})
		if requests != 3 {
			t.Errorf("the split took %d requests, want a scan, the empty command, and another scan", requests)
		}
		f.put("a", "v")
		s.want("0: a=v@2.2.1")
	})
}

// failAll makes every request fail, until the result is called.
func failAll(f *fixture, reason kvpb.Reason, leaderless bool) (mend func()) {
	f.shard.update(false, func() { f.shard.route.Leaderless = leaderless })
	f.shard.intercept(func(*kvpb.Request, func() *kvpb.Response) *kvpb.Response {
		return kvpb.ErrorResponse(kvpb.Detail(reason, "the test refuses it"))
	})
	return func() { f.shard.update(false, func() { f.shard.hook, f.shard.route.Leaderless = nil, false }) }
}

func TestWithoutALeaderOnlyStreamsThatRequireOneEnd(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		strict := metadata.NewIncomingContext(f.ctx, metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
		idle, late, patient := f.watchesWith(strict), f.watchesWith(strict), f.watch(keysFrom("a", "", 0))
		idle.start(keysFrom("a", "", 0))
		mend := failAll(f, kvpb.Reason_REASON_NO_QUORUM, true)
		late.create(keysFrom("a", "", 0))
		patient.create(keysFrom("b", "", 0))
		go patient.requestProgress()
		for _, s := range []testWatches{idle, late} {
			if err := s.end(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
				t.Errorf("a stream that requires a leader ended with %v", err)
			}
		}
		mend()
		patient.want("1: created at 1", "-1: progress 1")
		f.put("a", "v")
		patient.want("0: a=v@2.2.1")
	})
}

func TestEventsReplaceTheCheckForALeader(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		strict := metadata.NewIncomingContext(f.ctx, metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
		f.watchesWith(strict).start(keysFrom("idle", "", 0))
		var checks atomic.Int64
		f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			if r.GetFetch().GetOmitValues() && r.GetFetch().GetUnconfirmed() {
				checks.Add(1)
			}
			return apply()
		})
		for range 10 {
			f.put("a", "v")
			time.Sleep(leaderInterval * 3 / 4) // virtual time
		}
		if n := checks.Load(); n != 0 {
			t.Errorf("an etcd with frequent changes was checked %d times", n)
		}
		time.Sleep(leaderInterval / 2) // virtual time
		if n := checks.Load(); n != 1 {
			t.Errorf("the etcd was checked %d times in the interval after its last change", n)
		}
	})
}

func TestFailedReadsLoseNoEvent(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		f.put("a", "1")
		r := keysFrom("a", "", 2)
		r.PrevKv = true
		var requests atomic.Int64
		f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			if (r.GetScanPage() != nil || r.GetFetch() != nil) && requests.Add(1)%4 == 1 {
				return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the test refuses it"))
			}
			return apply()
		})
		s := attach(f.t, f.shard, Config{CacheBytes: 1}).watch(r)
		f.put("a", "2")
		s.want("0: a=1@2.2.1", "0: a=2@2.3.2 a=1@2.2.1")
	})
}

// A restore deletes the head for a while, which would cancel the watches for good. Clients resume at Unavailable, and
// then learn of the jump.
func TestARestoreEndsStreamsSoThatClientsResume(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		s := f.watch(keysFrom("a", "", 0))
		f.server.config.Guard.Enforce(&pdpb.AccessPolicy{
			Revision: 2, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: DefaultNamespace, Id: 7, Etcd: true, Restoring: 2}},
		})
		if err := s.end(); status.Code(err) != codes.Unavailable {
			t.Errorf("the start of a restore ended a stream with %v, at which clients do not resume", err)
		}
	})
}

func TestStreamsEndWithTheRouterOrTheNamespace(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		stopping, other := make(chan struct{}), attach(t, f.shard, Config{})
		other.server.config.Calls.Stopping = stopping
		removed, stopped := f.watch(keysFrom("a", "", 0)), other.watch(keysFrom("a", "", 0))
		close(stopping)
		if err := stopped.end(); status.Code(err) != codes.Unavailable {
			t.Errorf("a stopping router ended its stream with %v, at which clients do not resume", err)
		}
		f.server.config.Guard.Enforce(&pdpb.AccessPolicy{Revision: 2, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
		if err := removed.end(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("the removal of its namespace ended a stream with %v", err)
		}
	})
}
