package etcd

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

// traffic returns the records that the store has read for the scans of a function, and those that it has sent.
func (s *testShard) traffic(f func()) (read, sent int) {
	s.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		response := apply()
		page := response.GetScanPage()
		read, sent = read+max(len(page.GetRecords()), int(page.GetEtcd().GetVisited())), sent+len(page.GetRecords())
		return response
	})
	defer s.intercept(nil)
	f()
	return read, sent
}

func TestAReadCostsWhatItsRangeHolds(t *testing.T) {
	f := open(t, Config{})
	f.fill(10_000, "")
	f.delete("k", "l")
	before := f.fill(3, "")
	f.delete("k00001", "")
	oldest := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND}
	getOldest := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: oldest}}
	all := &pb.Compare{Key: []byte("k"), RangeEnd: []byte("l"), Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}
	for _, c := range []struct {
		name string
		keys func(*fixture) int64
		want int64
	}{
		{"a range", func(f *fixture) int64 { return f.get(keyRange("k", "l")).Count }, 2},
		{"a count", func(f *fixture) int64 {
			return f.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}).Count
		}, 2},
		{"a recent revision", func(f *fixture) int64 {
			return f.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: before}).Count
		}, 3},
		{"a comparison", func(f *fixture) int64 {
			return f.txn(&pb.TxnRequest{Compare: []*pb.Compare{all}, Success: []*pb.RequestOp{getOldest}}).Responses[0].GetResponseRange().Count
		}, 2},
		{"a lock", func(f *fixture) int64 {
			return f.txn(txnWith(putOp("k/holder", ""), getOldest)).Responses[1].GetResponseRange().Count
		}, 3},
		{"a deletion", func(f *fixture) int64 {
			r, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
			f.check(err)
			return int64(len(r.PrevKvs))
		}, 3},
	} {
		var keys int64
		if read, _ := f.shard.traffic(func() { keys = c.keys(attach(t, f.shard, Config{})) }); keys != c.want || read > 10 {
			t.Errorf("%s finds %d keys in %d records, want %d", c.name, keys, read, c.want)
		}
	}
}

func TestTheStoreCountsTheKeys(t *testing.T) {
	f := open(t, Config{})
	f.fill(10_000, "")
	for _, req := range []*pb.RangeRequest{{CountOnly: true}, {Limit: 1}} {
		f := attach(t, f.shard, Config{})
		req.Key, req.RangeEnd, req.Revision = []byte("k"), []byte("l"), f.put("other", "")
		f.fill(100, "later")
		var keys int64
		if _, sent := f.shard.traffic(func() { keys = f.get(req).Count }); keys != 10_000 || sent > minPageKeys {
			t.Errorf("%v counts %d keys, and the store sends %d records", req, keys, sent)
		}
	}
}

func TestACountIsCorrectedByTheChangesSinceTheLastOne(t *testing.T) {
	f, random := open(t, Config{}), rand.New(rand.NewPCG(1, 2))
	const keys = 2000
	revisions := []int64{f.fill(keys, "")}
	count := func(f *fixture, revision int64) int64 {
		return f.get(&pb.RangeRequest{Key: []byte("k00002"), RangeEnd: []byte("k01998"), Revision: revision, CountOnly: true}).Count
	}
	count(f, 0)
	for range 60 {
		key := fmt.Sprintf("k%05d", (keys-4+random.IntN(8))%keys) // at both ends of the range
		if random.IntN(2) == 0 {
			revisions = append(revisions, f.delete(key, ""))
		} else {
			revisions = append(revisions, f.put(key, ""))
		}
		revision, got := revisions[random.IntN(len(revisions))], int64(0)
		read, _ := f.shard.traffic(func() { got = count(f, revision) })
		if want := count(attach(t, f.shard, Config{}), revision); got != want || read > len(revisions) {
			t.Fatalf("revision %d has %d keys, but the router counts %d in %d records", revision, want, got, read)
		}
	}
}

func TestACountIsNotCorrectedByIncompleteChanges(t *testing.T) {
	for name, deleteSome := range map[string]func(*fixture) (deleted int64){
		"they exceed a page": func(f *fixture) int64 {
			f.delete("k00000", "k01000")
			return 1000
		},
		"they are trimmed": func(f *fixture) int64 {
			f.delete("k00000", "")
			f.compact(f.put("other", ""))
			f.shard.advance(3 * time.Minute)
			return 1
		},
		"they are trimmed during the read": func(f *fixture) int64 {
			f.delete("k00000", "")
			revision, other := f.put("other", ""), attach(t, f.shard, Config{})
			f.shard.afterRequest(anyRequest, func() {
				other.compact(revision)
				f.shard.advance(3 * time.Minute)
			})
			return 1
		},
	} {
		f, count := open(t, Config{}), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}
		f.fill(2000, "")
		f.get(count)
		want := 2000 - deleteSome(f)
		if got := f.get(count).Count; got != want {
			t.Errorf("%s: the count is %d, want %d", name, got, want)
		}
	}
}

// During an upgrade, any page may come from a store of 1.0.0-rc.4.
func TestAReadAcceptsThePagesOfAStoreThatIgnoresItsBound(t *testing.T) {
	shard := newTestShard()
	shard.store = fsmtest.NewStore(fsmtest.Options{Now: shard.now, Level: level.Oldest})
	shard.create(t, DefaultNamespace)
	f, pages := attach(t, shard, Config{}), 0
	full := f.fill(10_000, "")
	f.delete("k00010", "k05010")
	shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if page := r.GetScanPage(); page != nil {
			if pages++; pages%3 != 0 {
				page.Etcd = nil
			}
		}
		return apply()
	})
	for revision, want := range map[int64]int{full: 10_000, 0: 5000} {
		count := f.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: revision, CountOnly: true}).Count
		list := f.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: revision, KeysOnly: true}).Kvs
		if count != int64(want) || len(list) != want || string(list[10].Key) != fmt.Sprintf("k%05d", 10_010-want) {
			t.Errorf("revision %d has a count of %d and a list of %d, want %d", revision, count, len(list), want)
		}
	}
}
