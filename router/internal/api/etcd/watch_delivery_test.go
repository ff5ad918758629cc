package etcd

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

func revisionsOf(responses []*pb.WatchResponse) (revisions []int64) {
	for _, r := range responses {
		for _, e := range r.Events {
			revisions = append(revisions, e.Kv.ModRevision)
		}
	}
	return revisions
}

// putMany puts n keys that begin with "k", in as few revisions as possible.
func (f *fixture) putMany(n, valueBytes int) {
	f.t.Helper()
	txn := &pb.TxnRequest{}
	for i := range n {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%06d", i), Value: make([]byte, valueBytes)}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		if len(txn.Success) == DefaultMaxTxnOps || len(txn.Success)*valueBytes > 512<<10 || i == n-1 {
			_, err := f.kv.Txn(f.ctx, txn)
			f.check(err)
			txn.Success = nil
		}
	}
}

func TestAStalledWatchSkipsNothingAndHoldsLittle(t *testing.T) {
	const eventBytes, updates = 64 << 10, 300
	inBubble(t, Config{EventBytes: eventBytes}, func(t *testing.T, f *fixture) {
		stalled, prompt := f.watch(keysFrom("a", "", 0)), f.watch(keysFrom("a", "", 0))
		var want []int64
		for range updates {
			want = append(want, f.put("a", strings.Repeat("v", 8<<10)))
			if got := revisionsOf([]*pb.WatchResponse{prompt.next()}); !slices.Equal(got, want[len(want)-1:]) {
				t.Fatalf("beside a stalled watch, another got %v", got)
			}
		}
		synctest.Wait()
		if kept := f.server.watches.recent.byOwner.Weight(); kept > eventBytes {
			t.Errorf("the recent events take %d bytes", kept)
		}
		responses := stalled.drain()
		if got := revisionsOf(responses); !slices.Equal(got, want) {
			t.Errorf("the stalled watch got %v", got)
		}
		for _, r := range responses {
			if last := r.Events[len(r.Events)-1].Kv.ModRevision; proto.Size(r) > eventResponseBytes+16<<10 || r.Header.Revision != last {
				t.Errorf("a response up to revision %d has %d bytes and the revision %d", last, proto.Size(r), r.Header.Revision)
			}
		}
	})
}

func TestAWatchThatTrimmingOvertakesEndsAsCompacted(t *testing.T) {
	inBubble(t, Config{EventBytes: 1}, func(_ *testing.T, f *fixture) {
		s := f.watch(keysFrom("a", "", 0))
		f.put("a", "1")
		synctest.Wait()
		f.put("a", "2")
		f.put("a", "3")
		f.compact(f.put("a", "4"))
		f.shard.advance(2 * time.Minute)
		s.want("0: a=1@2.2.1", "0: compacted at 5")
	})
}

func TestACompactionDoesNotEndAWatchThatKeepsUp(t *testing.T) {
	inBubble(t, Config{}, func(_ *testing.T, f *fixture) {
		s := f.watch(&pb.WatchCreateRequest{Key: []byte("a"), PrevKv: true})
		release := holdScans(f, func(*kvpb.ScanPageRequest) bool { return true })
		f.put("a", "1")
		f.compact(f.put("a", "2"))
		release()
		s.want("0: a=1@2.2.1", "0: a=2@2.3.2 a=1@2.2.1")
	})
}

func TestOldWatchesShareTheirReads(t *testing.T) {
	inBubble(t, Config{}, func(t *testing.T, f *fixture) {
		const keys = 3 * eventPageRecords
		f.putMany(keys, 1)
		_, scanned := f.shard.cost(func() {
			var streams []testWatches
			for i := range 20 {
				streams = append(streams, f.watch(keysFrom(fmt.Sprintf("k%06d", i*100), "", 2)))
			}
			for _, s := range streams {
				if got := revisionsOf(s.drain()); len(got) != 1 {
					t.Errorf("a watch got the revisions %v", got)
				}
			}
		})
		if scanned > keys {
			t.Errorf("20 watches scanned %d records of %d", scanned, keys)
		}
	})
}

func TestARevisionIsDividedOnlyIntoRequestedFragments(t *testing.T) {
	for _, eventBytes := range []int{0, 1} {
		inBubble(t, Config{EventBytes: eventBytes}, func(t *testing.T, f *fixture) {
			const keys = 2*eventPageRecords + 7
			f.putMany(keys, 2<<10)
			whole := f.watch(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
			divided := f.watch(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true, Fragment: true})
			first := f.watch(keysFrom("k000000", "", 0))
			f.delete("k", "l")
			if got := whole.drain(); len(got) != 1 || len(got[0].Events) != keys || got[0].Fragment || got[0].Events[keys-1].PrevKv == nil {
				t.Errorf("the deletion came in %d responses with %d events", len(got), len(revisionsOf(got)))
			}
			fragments := divided.drain()
			for i, r := range fragments {
				if r.Fragment != (i < len(fragments)-1) || proto.Size(r) >= DefaultMaxRequestBytes+messageSlackBytes {
					t.Errorf("fragment %d has %d bytes and the mark %t", i, proto.Size(r), r.Fragment)
				}
			}
			if len(fragments) != 3 || len(revisionsOf(fragments)) != keys || len(revisionsOf(first.drain())) != 1 {
				t.Errorf("%d fragments have %d events, or the watch of one key got none", len(fragments), len(revisionsOf(fragments)))
			}
		})
	}
}

func TestLargeResponsesWaitForMemoryAndSmallOnesPass(t *testing.T) {
	unread := &budget.Budget{Max: 2 << 20}
	inBubble(t, Config{UnreadResponses: unread}, func(t *testing.T, f *fixture) {
		f.putMany(3, 1<<20)
		s := f.watch(keysFrom("large", "", 0))
		s.start(keysFrom("small", "", 0))
		unread.ForceAcquire(2 << 20)
		large := f.put("large", strings.Repeat("v", 100<<10))
		f.put("small", "v")
		s.want(fmt.Sprintf("1: small=v@%d.%[1]d.1", large+1))
		unread.Release(2 << 20)
		if got := revisionsOf(s.drain()); !slices.Equal(got, []int64{large}) {
			t.Errorf("with free memory, the watch got %v", got)
		}

		s.start(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
		deleted := f.delete("k", "l")
		if got := s.next(); got.CompactRevision != deleted+1 || !strings.Contains(got.CancelReason, "--memory") || unread.Used() != 0 {
			t.Errorf("a revision that can never fit gave %.200v, and left %d bytes", got, unread.Used())
		}
	})
}

// watchModel checks one watch against the list of all events.
type watchModel struct {
	request *pb.WatchCreateRequest
	from    int64
	got     []string
	reached int64 // by events or progress
}

func TestRandomWatchesGetExactlyTheirEvents(t *testing.T) {
	for seed := range uint64(6) {
		inBubble(t, Config{EventBytes: 1 << (4 * seed), CacheBytes: 4 << 10}, func(t *testing.T, f *fixture) {
			random := rand.New(rand.NewPCG(seed, 0))
			key := func() string { return string(rune('a' + random.IntN(8))) }
			everything := &pb.WatchCreateRequest{RangeEnd: []byte{0}, StartRevision: 1, PrevKv: true}
			var readers sync.WaitGroup
			streams, models := make([]testWatches, 3), make([][]*watchModel, 3)
			results := make([][]*pb.WatchResponse, 3)
			for i := range streams {
				streams[i] = f.watches()
				readers.Go(func() {
					for r := streams[i].next(); r != nil; r = streams[i].next() {
						results[i] = append(results[i], r)
						time.Sleep(time.Duration(i*i) * time.Millisecond)
					}
				})
			}
			for revision, step := int64(1), 0; step < 400; step++ {
				switch i := random.IntN(3); random.IntN(10) {
				case 0:
					r := keysFrom(key(), []string{"", "i", "\x00"}[random.IntN(3)], random.Int64N(revision+5))
					r.PrevKv = true
					models[i] = append(models[i], &watchModel{request: r, from: r.StartRevision})
					streams[i].create(r)
				case 1:
					streams[i].requestProgress()
				case 2:
					revision = f.delete(key(), key())
				default:
					revision = f.put(key(), fmt.Sprint(step))
				}
				time.Sleep(time.Duration(random.IntN(3)) * 300 * time.Microsecond)
			}
			readers.Wait()
			all := attach(t, f.shard, Config{}).watch(everything).drain()
			for i := range streams {
				checkStream(t, models[i], results[i], all)
			}
		})
	}
}

func checkStream(t *testing.T, models []*watchModel, responses, all []*pb.WatchResponse) {
	t.Helper()
	created := 0
	for _, r := range responses {
		switch {
		case r.Created:
			if created++; models[r.WatchId].from == 0 {
				models[r.WatchId].from = r.Header.Revision + 1
			}
		case len(r.Events) == 0:
			for _, m := range models[:created] {
				if r.Header.Revision < m.reached {
					t.Errorf("progress went back from %d to %d", m.reached, r.Header.Revision)
				}
				m.reached = r.Header.Revision
			}
		default:
			m := models[r.WatchId]
			if first := r.Events[0].Kv.ModRevision; first <= m.reached {
				t.Errorf("an event of revision %d came after revision %d", first, m.reached)
			}
			m.reached = r.Header.Revision
			for _, e := range r.Events {
				m.got = append(m.got, e.String())
			}
		}
	}
	for _, m := range models {
		var want []string
		for _, r := range all {
			for _, e := range r.Events {
				if e.Kv.ModRevision >= m.from && (core.Span{Key: m.request.Key, End: m.request.RangeEnd}).Contains(e.Kv.Key) {
					want = append(want, e.String())
				}
			}
		}
		if !slices.Equal(m.got, want) {
			t.Errorf("the watch %v got %d events, want %d", m.request, len(m.got), len(want))
		}
	}
}

func TestTheIndexVisitsExactlyTheWatchesOfAKey(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	long := strings.Repeat("c", core.MaxKey+1)
	bound := func() []byte {
		return []byte([]string{"", "\x00", long + "a", long + "b", fmt.Sprint(random.IntN(99)), fmt.Sprint(random.IntN(99)), "d"}[random.IntN(7)])
	}
	index, spans := newWatchIndex(inFollower), map[*watch]core.Span{}
	var all []*watch
	for range 3000 {
		span := core.Span{Key: append(bound(), byte(random.IntN(2))), End: bound()}
		if keys, valid := watchedKeysOf(span.Key, span.End); valid {
			w := &watch{keys: keys}
			index.add(w)
			all, spans[w] = append(all, w), span
		}
		if len(all) > 100 {
			i := random.IntN(len(all))
			index.remove(all[i])
			all = slices.Delete(all, i, i+1)
		}
		key, visits := append(fmt.Append(nil, random.IntN(99)), byte(random.IntN(2))), map[*watch]bool{}
		index.visit(key, func(w *watch) { visits[w] = true })
		for _, w := range all {
			if want := spans[w].Contains(key); visits[w] != want || w.keys.contains(key) != want {
				t.Fatalf("the watch of %.20q was visited for %q: %t", spans[w], key, visits[w])
			}
		}
	}
	for _, w := range all {
		index.remove(w)
	}
	if left := len(index.keys) + len(index.ranges) + index.tree.Len(); left != 0 {
		t.Errorf("the empty index has %d items", left)
	}
}
