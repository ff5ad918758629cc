package etcd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// fill puts the keys k00000 and so on, and returns the revision.
func (f *fixture) fill(keys int, value string) (revision int64) {
	for first := 0; first < keys; first += 100 {
		var ops []*pb.RequestOp
		for i := first; i < min(keys, first+100); i++ {
			ops = append(ops, putOp(fmt.Sprintf("k%05d", i), value))
		}
		revision = f.txn(txnWith(ops...)).Header.Revision
	}
	return revision
}

func TestTheOptionsOfARange(t *testing.T) {
	f := open(t, Config{})
	for _, put := range []string{"b2", "c3", "a9", "b1", "d5"} {
		f.put(put[:1], put[1:])
	}
	const descend, ascend = pb.RangeRequest_DESCEND, pb.RangeRequest_ASCEND
	for _, c := range []struct {
		req  *pb.RangeRequest
		want string
	}{
		{&pb.RangeRequest{}, "a9 b1 c3 d5 of 4"},
		{&pb.RangeRequest{Limit: 2}, "a9 b1 more of 4"},
		{&pb.RangeRequest{Limit: 4}, "a9 b1 c3 d5 of 4"},
		{&pb.RangeRequest{Limit: 1<<63 - 1, KeysOnly: true}, "a b c d of 4"},
		{&pb.RangeRequest{Limit: 1, CountOnly: true}, "of 4"},
		{&pb.RangeRequest{Revision: 4}, "a9 b2 c3 of 3"},
		{&pb.RangeRequest{Revision: 3, CountOnly: true}, "of 2"},
		{&pb.RangeRequest{SortOrder: descend, Limit: 1}, "d5 more of 4"},
		{&pb.RangeRequest{SortTarget: pb.RangeRequest_VALUE, SortOrder: descend, KeysOnly: true}, "a d c b of 4"},
		{&pb.RangeRequest{SortTarget: pb.RangeRequest_MOD, SortOrder: ascend, Limit: 1}, "c3 more of 4"},
		{&pb.RangeRequest{SortTarget: pb.RangeRequest_MOD, Limit: 1}, "a9 more of 4"},
		{&pb.RangeRequest{SortTarget: pb.RangeRequest_VERSION, SortOrder: descend, Limit: 1}, "b1 more of 4"},
		{&pb.RangeRequest{SortTarget: pb.RangeRequest_CREATE, SortOrder: descend, MaxCreateRevision: 3, Limit: 1}, "c3 more of 4"},
		{&pb.RangeRequest{MinModRevision: 4, MaxModRevision: 5}, "a9 b1 of 4"},
		{&pb.RangeRequest{MinCreateRevision: 5, Limit: 1}, "d5 of 4"},
	} {
		c.req.Key, c.req.RangeEnd = []byte{0}, []byte{0}
		r, got := f.get(c.req), ""
		for _, kv := range r.Kvs {
			got += fmt.Sprintf("%s%s ", kv.Key, kv.Value)
		}
		if r.More {
			got += "more "
		}
		if got += fmt.Sprint("of ", r.Count); got != c.want || r.Header.Revision != 6 {
			t.Errorf("%v gives %q at revision %d, want %q", &c.req, got, r.Header.Revision, c.want)
		}
	}
}

func TestOldReadsMatchTheHistoryWhileItIsTrimmed(t *testing.T) {
	f, random := open(t, Config{CacheBytes: 8 << 10}), rand.New(rand.NewPCG(1, 2))
	history, now := map[int64][]*mvccpb.KeyValue{}, map[string]*mvccpb.KeyValue{}
	var revision int64
	for i := range 1500 {
		key := fmt.Sprint("k", random.IntN(1+random.IntN(8)))
		if random.IntN(4) == 0 {
			revision = f.delete(key, "")
			delete(now, key)
		} else {
			revision = f.put(key, fmt.Sprint(i))
			kv := &mvccpb.KeyValue{Key: []byte(key), Value: fmt.Append(nil, i), CreateRevision: revision, ModRevision: revision, Version: 1}
			if was := now[key]; was != nil {
				kv.CreateRevision, kv.Version = was.CreateRevision, was.Version+1
			}
			now[key] = kv
		}
		history[revision] = slices.SortedFunc(maps.Values(now), func(a, b *mvccpb.KeyValue) int { return slices.Compare(a.Key, b.Key) })
	}
	const floor = 300
	f.compact(floor)
	f.shard.advance(3 * time.Minute)
	for at := int64(floor); at <= revision; at += 1 + random.Int64N(12) {
		req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: at}
		if requests, _ := f.shard.cost(func() { wantKVs(t, f.get(req).Kvs, showKVs(history[at]...)) }); requests > 40 {
			t.Fatalf("a read at revision %d takes %d round trips", at, requests)
		}
		if req.CountOnly = true; f.get(req).Count != int64(len(history[at])) {
			t.Fatalf("the count at revision %d is wrong", at)
		}
	}
}

func TestAPagedListCountsEachKeyOncePerRouter(t *testing.T) {
	const keys, limit = 2000, 100
	for _, n := range []int{1, 3} {
		routers := []*fixture{open(t, Config{})}
		f := routers[0]
		for len(routers) < n {
			routers = append(routers, attach(t, f.shard, Config{}))
		}
		req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit, Revision: f.fill(keys, "v")}
		f.delete("k00500", "k00900")
		f.put("k01000x", "later")
		_, scanned := f.shard.cost(func() {
			for page := range keys / limit {
				r := routers[page%n].get(req)
				if left := keys - page*limit; r.Count != int64(left) || len(r.Kvs) != limit || r.More != (left > limit) {
					t.Fatalf("page %d has %d keys of %d", page, len(r.Kvs), r.Count)
				}
				req.Key = append(slices.Clone(r.Kvs[limit-1].Key), 0)
			}
		})
		if scanned > (2*n+1)*keys {
			t.Errorf("%d routers scan %d records", n, scanned)
		}
		if req.Key = []byte("k00001"); f.get(req).Count != keys-1 {
			t.Error("an earlier page has the wrong count")
		}
	}
}

func TestAScanThatTrimmingOvertakesLosesNoKey(t *testing.T) {
	f := open(t, Config{})
	other := attach(t, f.shard, Config{})
	trim := func() {
		other.delete("a", "")
		other.compact(other.put("z", ""))
		f.shard.advance(3 * time.Minute)
	}
	f.put("a", "1")
	f.shard.afterRequest(anyRequest, trim)
	if r := f.get(keyRange("a", "b")); r.Header.Revision != 4 || r.Count != 0 {
		t.Errorf("got %v", r)
	}
	req := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Revision: f.put("a", "2")}
	f.shard.afterRequest(anyRequest, trim)
	if r, err := f.kv.Range(f.ctx, req); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("got %v, %v", r, err)
	}
}

func TestAReplyIsHeldWithinTheBudget(t *testing.T) {
	replies := &budget.Budget{Max: 4 << 20}
	f := open(t, Config{UnreadResponses: replies})
	f.fill(6000, strings.Repeat("v", 1000))
	_, err := f.kv.Range(f.ctx, keyRange("k", "l"))
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "RangeStream") {
		t.Errorf("the whole list fails with %v", err)
	}
	var held int64
	f.shard.afterRequest(func(r *kvpb.Request) bool { return r.GetFetch().GetUnconfirmed() }, func() { held = replies.Used() })
	if f.get(keyRange("k", "k01")); held < 1000*1000 {
		t.Errorf("%d bytes are held while the values arrive", held)
	}
	last := f.get(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortOrder: pb.RangeRequest_DESCEND, Limit: 1})
	if string(last.Kvs[0].Key) != "k05999" || !last.More {
		t.Errorf("the last key is %s", last.Kvs[0].Key)
	}
	_, err = f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
	if status.Code(err) != codes.Unknown || !strings.Contains(err.Error(), "has been applied") || replies.Used() != 0 {
		t.Errorf("the deletion fails with %v, and %d bytes stay held", err, replies.Used())
	}
}

// chunkRecorder keeps what RangeStream sends.
type chunkRecorder struct {
	grpc.ServerStream

	f      *fixture
	chunks []*pb.RangeResponse
	sent   func()
}

func (c *chunkRecorder) Context() context.Context { return c.f.ctx }

func (c *chunkRecorder) SendMsg(m any) error {
	chunk := m.(*pb.RangeStreamResponse)
	if size := proto.Size(chunk); size > chunkBytes {
		c.f.t.Fatalf("a chunk has %d bytes", size)
	}
	c.chunks = append(c.chunks, proto.CloneOf(chunk.RangeResponse))
	c.sent()
	return nil
}

func TestRangeStreamSendsOneRevisionWithBoundedMemory(t *testing.T) {
	f := open(t, Config{UnreadResponses: &budget.Budget{Max: 2 << 20}})
	revision := f.fill(5000, strings.Repeat("v", 1000))
	for limit, keys := range map[int64]int{0: 5000, 3000: 3000, 5000: 5000, 1: 1} {
		stream := &chunkRecorder{f: f, sent: func() { f.delete("k04999", "") }}
		f.check(f.kv.RangeStream(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit, Revision: revision}, stream))
		got := 0
		for i, chunk := range stream.chunks {
			if last := i == len(stream.chunks)-1; (chunk.Header != nil) != last || (chunk.Count == 5000) != last || chunk.More != (last && keys < 5000) {
				t.Errorf("with limit %d, chunk %d has the header %v, count %d and more %t", limit, i, chunk.Header, chunk.Count, chunk.More)
			}
			for _, kv := range chunk.Kvs {
				if string(kv.Key) != fmt.Sprintf("k%05d", got) || len(kv.Value) != 1000 {
					t.Fatalf("key %d is %s", got, kv.Key)
				}
				got++
			}
		}
		if got != keys {
			t.Errorf("limit %d gives %d keys", limit, got)
		}
	}
	stream := &chunkRecorder{f: f, sent: f.shard.recover}
	if err := f.kv.RangeStream(keyRange("k", "l"), stream); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("a stream across a recovery ends with %v", err)
	}
}

// BenchmarkRange includes the work of a store with an engine in memory, but no encoding.
func BenchmarkRange(b *testing.B) {
	f := open(b, Config{})
	f.fill(10_000, strings.Repeat("v", 2<<10))
	list := func(first *pb.RangeRequest) func() {
		return func() {
			req := proto.CloneOf(first)
			req.Key, req.RangeEnd = []byte("k"), []byte("l")
			f.put("other", "")
			for r := f.get(req); r.More; r = f.get(req) {
				req.Key, req.Revision = append(slices.Clone(r.Kvs[len(r.Kvs)-1].Key), 0), r.Header.Revision
			}
		}
	}
	for name, call := range map[string]func(){
		"get":   func() { f.get(keyRange("k00001", "")) },
		"list":  list(&pb.RangeRequest{}),
		"paged": list(&pb.RangeRequest{Limit: 500}),
		"count": list(&pb.RangeRequest{CountOnly: true}),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				call()
			}
		})
	}
}
