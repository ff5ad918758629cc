package router_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// splitter splits shards under the requests that they serve. It loses responses, starts children
// late, lets parents return, and has the placement driver send current and outdated tables, also
// after a rebuild.
type splitter struct {
	*livetest.Fixture
	mu      sync.Mutex
	random  *rand.Rand
	pending map[ident.ShardID][2]ident.ShardID // by parent, the children that do not run yet
	left    int                                // splits
}

const splitsPerSeed = 10

// underSplits runs a test on several clusters that hold the keys, and whose shards then split.
func underSplits(t *testing.T, keys []string, test func(*testing.T, *livetest.Fixture)) {
	splits := 0
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := livetest.Open(t, int(1+seed%2), router.Config{ScanWindowBytes: 1, RedisAllowFlush: true})
				putAll(t, h, keys)
				s := &splitter{Fixture: h, random: rand.New(rand.NewPCG(seed, 1)), pending: map[ident.ShardID][2]ident.ShardID{}, left: splitsPerSeed}
				h.Play(s.play)
				test(t, h)
				s.mu.Lock()
				defer s.mu.Unlock()
				splits += splitsPerSeed - s.left
			})
		})
	}
	if splits == 0 {
		t.Error("no shard has split: the test says nothing")
	}
}

func (s *splitter) play(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := ident.ShardID(r.Target.Shard)
	for parent, children := range s.pending {
		if id == parent || slices.Contains(children[:], id) {
			s.resolve(parent, children)
			return nil, false
		}
	}
	if s.left == 0 || s.random.IntN(3) > 0 || !slices.Contains(s.Shards(), id) {
		return nil, false
	}
	var response *kvpb.Response
	if s.random.IntN(4) > 0 {
		response = apply()
	}
	first, second, ok := s.TrySplit(id)
	if !ok {
		return response, response != nil
	}
	s.left--
	s.pending[id] = [2]ident.ShardID{first, second}
	if s.random.IntN(3) > 0 {
		response = routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "in flight"))
	}
	return response, response != nil
}

// resolve may end a pending split either way.
func (s *splitter) resolve(parent ident.ShardID, children [2]ident.ShardID) {
	switch s.random.IntN(10) {
	case 0:
		s.Return(parent)
		s.Publish()
		delete(s.pending, parent)
	case 1, 2:
		for _, child := range children {
			s.Lead(child, ident.StoreID(1+s.random.IntN(3)))
		}
		delete(s.pending, parent)
	case 3:
		s.Publish()
	case 4:
		s.Republish()
	case 5:
		s.ReturnAfterRebuild(parent)
		delete(s.pending, parent)
	case 6:
		s.Rebuild()
	}
}

// putAll gives each key itself as its value.
func putAll(t *testing.T, h *livetest.Fixture, keys []string) {
	t.Helper()
	for chunk := range slices.Chunk(keys, 1000) {
		batch := &kvpb.BatchWriteRequest{}
		for _, key := range chunk {
			batch.Writes = append(batch.Writes, livetest.PutOf(key, key))
		}
		if _, err := h.KV.BatchWrite(livetest.Within(t, 20*time.Second), batch); err != nil {
			t.Fatal(err)
		}
	}
}

// splitAndLead splits a shard and starts its children. The placement driver stays silent.
func splitAndLead(h *livetest.Fixture, id ident.ShardID) {
	first, second := h.Split(id)
	h.Lead(first, 2)
	h.Lead(second, 3)
}

func numberedKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%05d%s", i, strings.Repeat("-", 30)))
	}
	return keys
}

func TestWritesTakeEffectOnceAcrossSplits(t *testing.T) {
	underSplits(t, nil, func(t *testing.T, h *livetest.Fixture) {
		kv := h.Client(t, client.Options{})
		ctx, version := livetest.Within(t, 20*time.Second), uint64(0)
		var ops []client.Op // in the client's session
		plain := &kvpb.BatchWriteRequest{}
		for i := range 16 {
			key := fmt.Append(nil, "n", i)
			ops = append(ops, client.IncrementOp(key, int64(i)))
			plain.Writes = append(plain.Writes, &kvpb.Write{Is: &kvpb.Write_Increment{Increment: &kvpb.IncrementRequest{Key: key, Delta: int64(i)}}})
		}
		for round := range int64(4) {
			first, err := h.KV.BatchWrite(ctx, plain)
			second, err2 := kv.BatchWrite(ctx, ops...)
			if err != nil || err2 != nil {
				t.Fatal(err, err2)
			}
			for i := range int64(len(ops)) {
				if first.Answers[i].GetIncrement().GetValue() != (2*round+1)*i || second[i].Sum != (2*round+2)*i || second[i].Err != nil {
					t.Fatalf("round %d, write %d: %v, then %+v", round, i, first.Answers[i], second[i])
				}
			}
			sum, err := h.KV.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("single"), Delta: 1})
			if err != nil || sum.Value != round+1 || sum.Version <= version {
				t.Fatalf("round %d, after version %d: %v, %v", round, version, sum, err)
			}
			version = sum.Version
		}
	})
}

func TestScansAreCompleteAcrossSplits(t *testing.T) {
	keys, n := numberedKeys(500), 0
	underSplits(t, keys, func(t *testing.T, h *livetest.Fixture) {
		n++
		r := &kvpb.ScanRequest{Reverse: n%3 == 0, Limit: uint64(n / 7 * 90)}
		var got []string
		for more := true; more; more = len(r.PageToken) > 0 {
			page, next, err := h.ScanPage(t, r)
			if err != nil {
				t.Fatal(err)
			}
			for _, record := range page {
				got = append(got, string(record.Key))
			}
			r.PageToken = next
		}
		if r.Reverse {
			slices.Reverse(got)
		}
		if !slices.Equal(got, keys) {
			t.Errorf("%d keys in place of %d, or in another order", len(got), len(keys))
		}
	})
}

// deleteRange returns all reports of a range deletion.
func deleteRange(t *testing.T, h *livetest.Fixture, r *kvpb.DeleteRangeRequest) (reports []*kvpb.DeleteRangeResponse, err error) {
	stream, err := h.KV.DeleteRange(livetest.Within(t, 20*time.Second), r)
	for err == nil {
		var report *kvpb.DeleteRangeResponse
		if report, err = stream.Recv(); err == nil {
			reports = append(reports, report)
		}
	}
	if errors.Is(err, io.EOF) {
		return reports, nil
	}
	return reports, err
}

func TestARangeDeletionCountsEachKeyOnceAcrossSplits(t *testing.T) {
	const keys = 2200
	n := 0
	underSplits(t, append(numberedKeys(keys), "other"), func(t *testing.T, h *livetest.Fixture) {
		n++
		r := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
		if n%3 == 0 {
			r.Session = &kvpb.Session{Client: 7, Sequence: 1, FirstSentMs: uint64(time.Now().UnixMilli())}
		}
		reports, err := deleteRange(t, h, r)
		if err != nil || reports[len(reports)-1].Deleted != keys {
			t.Fatal(reports, err)
		}
		if left, err := h.Scan(t, &kvpb.ScanRequest{}); err != nil || len(left) != 1 {
			t.Errorf("%d keys are left, %v", len(left), err)
		}
	})
}

// A token of a first shard starts the deletion over, and one of a child resumes at its key.
func TestARangeDeletionResumesAfterItsShardHasSplit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		keys := numberedKeys(2000)
		for _, startsOver := range []bool{true, false} {
			putAll(t, h, keys)
			r := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
			reports, err := deleteRange(t, h, r)
			if err != nil {
				t.Fatal(err)
			}
			putAll(t, h, keys)
			for _, id := range h.Shards() {
				splitAndLead(h, id)
			}
			h.Publish()
			waittest.Until(t, "the router has the children", func() bool { return int(h.Metric(t, "miruvor_router_shards")) == len(h.Shards()) })
			r.PageToken = reports[0].NextPageToken
			if _, err := deleteRange(t, h, r); err != nil {
				t.Fatal(err)
			}
			want := int(reports[0].Deleted) // written again behind the deletion
			if startsOver {
				want = 0
			}
			if left, err := h.Scan(t, &kvpb.ScanRequest{}); err != nil || len(left) != want {
				t.Fatalf("%d keys are left, want %d; %v", len(left), want, err)
			}
			for _, damaged := range [][]byte{r.PageToken[:7], bytes.ReplaceAll(r.PageToken, []byte("k0"), []byte("a0"))} {
				r.PageToken = damaged
				if _, err := deleteRange(t, h, r); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
					t.Errorf("the token %q: %v", damaged, err)
				}
			}
		}
	})
}

func TestRedisCommandsGoOnAcrossSplits(t *testing.T) {
	underSplits(t, numberedKeys(100), func(t *testing.T, h *livetest.Fixture) {
		c := redistest.Dial(t, h.Router.RedisAddr())
		for _, step := range [][2]string{
			{"mset a 1 b 2 c 3 {t}n 0", "+OK"},
			{"watch {t}n", "+OK"},
			{"mget a b c", "*3 $1 1 $1 2 $1 3"},
			{"multi", "+OK"},
			{"incr {t}n", "+QUEUED"},
			{"exec", "*1 :1"},
			{"eval return(redis.call('incr',KEYS[1])) 1 {t}n", ":2"},
			{"msetnx {t}x 1 {t}y 1", ":1"},
			{"msetnx x 1 y 1", ":1"},
			{"eval return(redis.call('incr','x')+redis.call('incr','y')) 0", ":4"},
			{"rename x z", "+OK"},
			{"del x y z", ":2"},
			{"dbsize", ":106"},
			{"keys {t}*", "*3 $4 {t}n $4 {t}x $4 {t}y"},
		} {
			if got := strings.Join(strings.Fields(c.Do(strings.Fields(step[0])...)), " "); got != step[1] {
				t.Fatalf("%s: %s, want %s", step[0], got, step[1])
			}
		}
	})
}

func TestBatchGetAndRedisCursorsGoOnAcrossSplits(t *testing.T) {
	keys := numberedKeys(60)
	underSplits(t, keys, func(t *testing.T, h *livetest.Fixture) {
		c := redistest.Dial(t, h.Router.RedisAddr())
		seen := 0
		for cursor := "0"; cursor != "0" || seen == 0; {
			reply := strings.Fields(c.Do("scan", cursor, "count", "20"))
			if reply[0] != "*2" {
				t.Fatal(reply)
			}
			cursor = reply[2]
			for pair := range slices.Chunk(reply[4:], 2) {
				got, err := h.KV.BatchGet(livetest.Within(t, 20*time.Second), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte(pair[1])}})
				if err != nil || string(got.Answers[0].GetValue().GetValue()) != keys[seen] {
					t.Fatalf("key %d is %s: %v, %v", seen, pair[1], got, err)
				}
				seen++
			}
		}
		if seen != len(keys) {
			t.Errorf("SCAN returned %d keys", seen)
		}
	})
}

func TestQuotasCountEachKeyOnceAcrossSplits(t *testing.T) {
	const keys = 300
	underSplits(t, numberedKeys(keys), func(t *testing.T, h *livetest.Fixture) {
		for _, limit := range []uint64{keys + 1, keys, keys / 2} {
			if n, err := h.Router.CountKeys(livetest.Within(t, 20*time.Second), limit); err != nil || n != min(limit, keys) {
				t.Errorf("%d keys up to a limit of %d, %v", n, limit, err)
			}
		}
	})
}

// Most children are empty, so a scan that missed one would find no key.
func TestRandomKeyFindsTheOnlyKeyAcrossSplits(t *testing.T) {
	underSplits(t, []string{"only"}, func(t *testing.T, h *livetest.Fixture) {
		c := redistest.Dial(t, h.Router.RedisAddr())
		for range 3 {
			if got := strings.Fields(c.Do("randomkey")); !slices.Equal(got, []string{"$4", "only"}) {
				t.Fatal(got)
			}
		}
	})
}

func TestFlushAllLeavesNoKeyAcrossSplits(t *testing.T) {
	underSplits(t, numberedKeys(1100), func(t *testing.T, h *livetest.Fixture) {
		if got := redistest.Dial(t, h.Router.RedisAddr()).Do("flushall"); strings.TrimSpace(got) != "+OK" {
			t.Fatal(got)
		}
		if left, err := h.Scan(t, &kvpb.ScanRequest{}); err != nil || len(left) > 0 {
			t.Errorf("%d keys are left, %v", len(left), err)
		}
	})
}

func TestAtomicBatchesOfSeveralHashesAreCounted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		c.Do("msetnx", "{t}a", "1", "{t}b", "1")
		c.Do("msetnx", "a", "1", "b", "1")
		putAll(t, h, []string{"c", "d"})
		if n := h.Metric(t, "miruvor_router_multi_hash_atomic_batches_total"); n != 1 {
			t.Errorf("%v were counted", n)
		}
	})
}
