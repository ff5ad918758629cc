package etcd

import (
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// withSnapshot gives a test a router, and another one at a snapshot of its shard. Both shards then use the same revisions
// and versions, as machines do that are reverted with their memory and their clocks.
func withSnapshot(t *testing.T, test func(t *testing.T, survivor, snapshot *fixture)) {
	inBubble(t, Config{}, func(t *testing.T, survivor *fixture) {
		snapshot := open(t, Config{})
		snapshot.put("kept", "")
		survivor.put("kept", "")
		test(t, survivor, snapshot)
	})
}

func (f *fixture) wantJump() {
	f.t.Helper()
	if _, err := f.kv.Range(f.ctx, &pb.RangeRequest{Key: []byte("kept"), Revision: 2}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		f.t.Errorf("a read from before the return gives %v", err)
	}
}

func TestARouterReturnsNoValueOfALostHistory(t *testing.T) {
	for _, lostKey := range []string{"a", "other"} {
		withSnapshot(t, func(t *testing.T, survivor, snapshot *fixture) {
			attach(t, survivor.shard, Config{}).put(lostKey, "old")
			survivor.get(keyRange(lostKey, ""))
			snapshot.put("a", "new")
			survivor.shard.returnTo(snapshot.shard)
			wantKVs(t, survivor.get(keyRange("a", "")).Kvs, "a=new@3.3.1")
			snapshot.wantJump()
		})
	}
}

func TestTheCachesForgetALostHistoryWhoseWitnessMayHaveBeenTrimmed(t *testing.T) {
	withSnapshot(t, func(t *testing.T, survivor, snapshot *fixture) {
		survivor.put("a", "old")
		survivor.put("b", "")
		survivor.get(keyRange("a", "z"))
		snapshot.put("a", "new")
		snapshot.put("b", "")
		snapshot.trim(snapshot.put("b", "again"))
		survivor.shard.returnTo(snapshot.shard)
		wantKVs(t, survivor.get(keyRange("a", "")).Kvs, "a=new@3.3.1")
	})
}

// trim compacts, and lets the grace period pass.
func (f *fixture) trim(revision int64) {
	f.compact(revision)
	f.shard.advance(5 * time.Minute)
}

func TestARouterReturnsNoCountOfALostHistory(t *testing.T) {
	withSnapshot(t, func(t *testing.T, survivor, snapshot *fixture) {
		const keys = 4 * minRememberedCount
		survivor.fill(keys, "")
		snapshot.fill(keys, "")
		survivor.put("other", "")
		snapshot.delete(fmt.Sprintf("k%05d", keys-1), "")
		list := &pb.RangeRequest{Key: []byte("k0"), RangeEnd: []byte("k1"), Limit: 1, KeysOnly: true}
		survivor.get(list)
		survivor.shard.returnTo(snapshot.shard)
		if got := survivor.get(list).Count; got != keys-1 {
			t.Errorf("%d keys count as %d", keys-1, got)
		}
	})
}

func TestAWatchEndsIfItsPositionIsOfALostHistory(t *testing.T) {
	for _, c := range []struct {
		name       string
		startsLate bool
		newPuts    int
	}{
		{"the head has its former version", false, 1},
		{"the etcd has passed the watch", false, 3},
		{"the watch has had no event", true, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSnapshot(t, func(t *testing.T, survivor, snapshot *fixture) {
				writer := attach(t, survivor.shard, Config{})
				if c.startsLate {
					writer.put("a", "old")
				}
				watch := survivor.watch(keysFrom("a", "", 0))
				if c.startsLate {
					watch.want()
				} else {
					writer.put("a", "old")
					watch.want("0: a=old@3.3.1")
				}
				for range c.newPuts {
					snapshot.put("a", "new")
				}
				survivor.shard.returnTo(snapshot.shard)
				if got := watch.next(); got.GetCompactRevision() < 1<<30 {
					t.Errorf("the watch gets %v", got)
				}
			})
		})
	}
}

// Both histories have had one cold start, so their heads count the same number of skips.
func TestARouterForgetsTheSkipsOfALostHistory(t *testing.T) {
	withSnapshot(t, func(t *testing.T, survivor, snapshot *fixture) {
		for _, f := range []*fixture{survivor, snapshot} {
			f.shard.restart()
			f.put("first", "")
		}
		survivor.shard.restart()
		lost := survivor.put("a", "old")
		survivor.get(keyRange("absent", ""))
		snapshot.shard.advance(time.Minute)
		snapshot.shard.restart()
		snapshot.put("a", "new")
		survivor.shard.returnTo(snapshot.shard)
		if _, err := survivor.kv.Range(survivor.ctx, &pb.RangeRequest{Key: []byte("a"), Revision: lost}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("a read at a lost revision gives %v", err)
		}
	})
}

func TestANewConnectionMakesNoEtcdJump(t *testing.T) {
	for name, meanwhile := range map[string]func(other *fixture){
		"nothing has changed":        func(*fixture) {},
		"the witness is overwritten": func(other *fixture) { other.trim(other.put("a", "2")) },
		"the witness is trimmed":     func(other *fixture) { other.trim(other.delete("a", "")); other.trim(other.put("b", "")) },
		"the shard has restarted":    func(other *fixture) { other.shard.restart(); other.put("b", "") },
	} {
		f := open(t, Config{})
		f.put("a", "1")
		f.get(keyRange("a", ""))
		other := attach(t, f.shard, Config{})
		meanwhile(other)
		want := other.get(keyRange("absent", "")).Header.Revision
		f.shard.reconnect()
		if got := f.get(keyRange("absent", "")).Header.Revision; got != want {
			t.Errorf("%s: the revision goes from %d to %d", name, want, got)
		}
		if requests, _ := f.shard.cost(func() { f.get(keyRange("absent", "")) }); requests != 1 {
			t.Errorf("%s: the next get takes %d requests", name, requests)
		}
	}
}

func TestAReadNeverReturnsAnotherKeyThanItsEntry(t *testing.T) {
	withSnapshot(t, func(t *testing.T, f, snapshot *fixture) {
		f.put("secret", "")
		snapshot.put("a", "new")
		f.get(keyRange("secret", ""))
		f.shard.intercept(func(r *kvpb.Request, _ func() *kvpb.Response) *kvpb.Response { return snapshot.shard.apply(r) }) // on the same connection
		wantKVs(t, f.get(keyRange("a", "")).Kvs, "a=new@3.3.1")

		sp := f.server.spaces.get(DefaultNamespace, 7)
		h, err := sp.head(f.ctx)
		f.check(err)
		err = sp.visitChanges(f.ctx, h, []wanted{{at: core.Position{Revision: 3}, key: []byte("b")}}, func(int, *change) error { return nil })
		if !errors.Is(err, errJumped) {
			t.Errorf("another key from the store gives %v", err)
		}
	})
}
