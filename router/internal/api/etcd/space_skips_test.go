package etcd

import (
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// restart is a cold start of the shard. It first takes the clock to a time at which revisions can follow it.
func (s *testShard) restart() {
	s.advance(max(time.Second, time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).Sub(s.now())))
	s.store.StartCold()
}

// inPresent is like inBubble, for an etcd whose history does not age at the first restart.
func inPresent(t *testing.T, test func(t *testing.T, f *fixture)) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		f.shard.restart()
		f.put("first", "")
		test(t, f)
	})
}

func event(key, value string, created, modified, version int64) string {
	return fmt.Sprintf("0: %s=%s@%d.%d.%d", key, value, created, modified, version)
}

func TestWatchesAndReadsGoOnAcrossARestart(t *testing.T) {
	inPresent(t, func(t *testing.T, f *fixture) {
		before := f.put("a", "1")
		running := f.watch(keysFrom("a", "", 0))
		f.shard.restart()
		after := f.put("a", "2")
		if after < before+1000 {
			t.Fatalf("the revision goes from %d to %d", before, after)
		}
		want := event("a", "2", before, after, 2)
		running.want(want)
		for _, start := range []int64{before + 1, after - 1, after} {
			attach(t, f.shard, Config{}).watch(keysFrom("a", "", start)).want(want)
		}
		for _, revision := range []int64{before, after - 1} {
			if got := f.get(&pb.RangeRequest{Key: []byte("a"), Revision: revision}); string(got.Kvs[0].Value) != "1" {
				t.Errorf("at revision %d the key is %v", revision, got.Kvs)
			}
		}
	})
}

func TestASkippedRevisionIsCompacted(t *testing.T) {
	inPresent(t, func(t *testing.T, f *fixture) {
		lost := f.put("a", "1") + 1
		early := f.watch(keysFrom("other", "", lost+1))
		f.shard.restart()
		resumed := f.watch(keysFrom("other", "", lost+1)) // No write follows, so the watch must cause the skip.
		compacted := fmt.Sprint("0: compacted at ", f.get(keyRange("a", "")).Header.Revision)
		early.want(compacted)
		resumed.want(compacted)

		read := &pb.RangeRequest{Key: []byte("a"), Revision: lost}
		get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read}}
		_, ofRange := f.kv.Range(f.ctx, read)
		_, ofTxn := f.kv.Txn(f.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
		if !errors.Is(ofRange, rpctypes.ErrGRPCCompacted) || !errors.Is(ofTxn, rpctypes.ErrGRPCCompacted) {
			t.Errorf("a Range gets %v, and a Txn %v", ofRange, ofTxn)
		}
	})
}

// Another router has caused the skip, so the head is no longer below what this one has seen.
func TestARouterThatHasSeenASkippedRevisionCausesTheJump(t *testing.T) {
	f, snapshot := open(t, Config{}), open(t, Config{})
	snapshot.put("a", "kept")
	f.put("a", "kept")
	f.put("a", "lost")
	f.shard.returnTo(snapshot.shard)
	snapshot.shard.restart()
	snapshot.put("a", "new")
	if _, err := f.kv.Range(f.ctx, &pb.RangeRequest{Key: []byte("a"), Revision: 2}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("a read from before the return gives %v", err)
	}
}

func TestAFullQuotaKeepsTheRecentChangesBeforeASkip(t *testing.T) {
	inPresent(t, func(t *testing.T, f *fixture) {
		old := f.put("a", "old")
		then := uint64(f.shard.now().UnixMilli())
		f.shard.advance(time.Second)
		f.put("a", "recent")
		f.shard.restart()
		f.put("a", "new")
		sp := f.server.spaces.get(DefaultNamespace, 7)
		h, err := sp.head(f.ctx)
		f.check(err)
		if got, err := sp.revisionAt(f.ctx, h, then); got != old || err != nil {
			t.Errorf("got revision %d and %v, want %d", got, err, old)
		}
	})
}
