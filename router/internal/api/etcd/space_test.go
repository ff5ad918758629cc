package etcd

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// afterRequest runs a function once, after the first request that matches has been executed and before its response.
func (s *testShard) afterRequest(matches func(*kvpb.Request) bool, then func()) {
	s.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		response := apply()
		if matches(r) {
			s.intercept(nil)
			then()
		}
		return response
	})
}

func anyRequest(*kvpb.Request) bool { return true }

// backupWith returns the records of another etcd, in which the key "a" has a value at revision 2.
func backupWith(t *testing.T, value string) []*kvpb.Record {
	f := open(t, Config{})
	f.put("a", value)
	return f.shard.backup()
}

func TestAPositionIsReadAgainOnceItHasAnotherValue(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "first")
	wantKVs(t, f.get(keyRange("a", "")).Kvs, "a=first@2.2.1")
	for _, value := range []string{"second", "third"} {
		f.shard.restore(backupWith(t, value))
		r := f.get(keyRange("a", ""))
		wantKVs(t, r.Kvs, "a="+value+"@2.2.1")
		if r.Header.Revision <= 2 {
			t.Errorf("a read after a restore has revision %d", r.Header.Revision)
		}
	}
	f.shard.store.Clear()
	if _, err := f.kv.Range(f.ctx, keyRange("a", "")); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a read without a head gives %v", err)
	}
	f.shard.create(t, DefaultNamespace)
	attach(t, f.shard, Config{}).put("a", "fourth")
	wantKVs(t, f.get(keyRange("a", "")).Kvs, "a=fourth@2.2.1")
}

func TestAReadStartsAgainIfARestoreOvertakesIt(t *testing.T) {
	for _, req := range []*pb.RangeRequest{keyRange("a", ""), {Key: []byte("a"), RangeEnd: []byte("z"), KeysOnly: true}} {
		f, backup := open(t, Config{}), backupWith(t, "restored")
		f.put("a", "first")
		f.shard.afterRequest(anyRequest, func() { f.shard.restore(backup) })
		if r := f.get(req); r.Header.Revision <= 2 || string(r.Kvs[0].Value) == "first" {
			t.Errorf("got %v", r)
		}
	}
}

func TestAReadAfterARecoveryWaitsForTheJump(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	for name, router := range map[string]*fixture{"the writer's router": f, "a new router": attach(t, f.shard, Config{})} {
		before := f.get(keyRange("a", "")).Header.Revision
		f.shard.recover()
		if after := router.get(keyRange("a", "")).Header.Revision; after <= before {
			t.Errorf("on %s the revision goes from %d to %d", name, before, after)
		}
		if _, err := router.kv.Range(router.ctx, &pb.RangeRequest{Key: []byte("a"), Revision: before}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("on %s a read from before the recovery gives %v", name, err)
		}
	}
}

func TestAHeadFromBeforeTheJumpIsNotAcceptedAfterIt(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	f.shard.recover()
	f.shard.afterRequest(anyRequest, func() { f.put("b", "1") })
	if r := f.get(keyRange("absent", "")); r.Header.Revision <= 2 {
		t.Errorf("the read has revision %d", r.Header.Revision)
	}
}

// returnTo makes all later requests reach another shard, which the test has given the first writes of this one.
func (s *testShard) returnTo(snapshot *testShard) {
	s.intercept(func(r *kvpb.Request, _ func() *kvpb.Response) *kvpb.Response { return snapshot.apply(r) })
	s.reconnect()
}

func TestARouterThatHasSeenALostRevisionCausesTheJump(t *testing.T) {
	get := func(f *fixture) int64 { return f.get(keyRange("a", "")).Header.Revision }
	put := func(f *fixture) int64 { return f.put("a", "new") }
	for name, calls := range map[string][2]func(*fixture) int64{"put, get": {put, get}, "put, put": {put, put}, "get, get": {get, get}, "get, put": {get, put}} {
		f, snapshot := open(t, Config{}), open(t, Config{})
		snapshot.put("a", "kept")
		f.put("a", "kept")
		attach(t, f.shard, Config{}).put("a", "lost")
		calls[0](f)
		f.shard.returnTo(snapshot.shard)
		if got := calls[1](f); got < 1<<30 {
			t.Errorf("%s: after the return, the revision is %d", name, got)
		}
	}
}

func TestTheRevisionsOfARemovedEtcdMakeNoOtherJump(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	f.put("a", "2")
	f.shard.store.Clear()
	f.shard.create(t, DefaultNamespace)
	if got := f.put("a", "3"); got != 2 {
		t.Errorf("the first put has revision %d", got)
	}
}

func TestAValueThatADeposedLeaderLacksIsReadAgain(t *testing.T) {
	f, deposed := open(t, Config{}), open(t, Config{})
	f.put("a", "1")
	f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if r.GetFetch().GetUnconfirmed() {
			return deposed.shard.apply(r)
		}
		return apply()
	})
	wantKVs(t, f.get(keyRange("a", "")).Kvs, "a=1@2.2.1")
}

func TestTheCachesAreBoundedAndFair(t *testing.T) {
	s := open(t, Config{}).server.spaces
	for i := range maxSpaces + 10 {
		s.get("n", uint64(i))
	}
	if len(s.recent.items) != maxSpaces {
		t.Errorf("the registry has %d spaces", len(s.recent.items))
	}
	c := newCache[string, int](100)
	c.put("quiet", "kept", 0, 10)
	for i := range 50 {
		c.put("busy", fmt.Sprint(i), i, 10)
	}
	if _, ok := c.get("kept"); !ok || len(c.items) != 10 {
		t.Errorf("the cache has %d items, and the quiet owner's is among them: %t", len(c.items), ok)
	}
}

func TestValuesOfUnknownSizeArriveInBoundedResponses(t *testing.T) {
	f, value := open(t, Config{CacheBytes: 1}), strings.Repeat("v", 1<<20)
	var revision int64
	for round := range 2 {
		for i := range 9 {
			if at := f.put(fmt.Sprint(i), value[round:]); round == 0 {
				revision = at
			}
		}
	}
	largest := 0
	f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		response := apply()
		largest = max(largest, response.SizeVT())
		return response
	})
	r := f.get(&pb.RangeRequest{Key: []byte("0"), RangeEnd: []byte("z"), Revision: revision})
	if len(r.Kvs) != 9 || string(r.Kvs[8].Value) != value || largest > fetchBytes+2*fetchSlackBytes {
		t.Errorf("got %d keys, in responses of up to %d bytes", len(r.Kvs), largest)
	}
}

func TestAListThatExceedsTheCacheStillFindsMostValuesThere(t *testing.T) {
	const keys, limit = 1500, 100
	f := open(t, Config{CacheBytes: 1000 * (cachedBytes + 32)})
	f.fill(keys, "v")
	var fetched int
	f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		fetched += len(r.GetFetch().GetKeys())
		return apply()
	})
	for range 2 {
		fetched = 0
		for first := 0; first < keys; first += limit {
			f.get(&pb.RangeRequest{Key: fmt.Appendf(nil, "k%05d", first), RangeEnd: []byte("l"), Limit: limit})
		}
	}
	if fetched > keys*2/3 {
		t.Errorf("the second list fetches %d records", fetched)
	}
}
