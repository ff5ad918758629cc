package router_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// Some shards apply their part but lose the response, and others refuse theirs. Each write
// must take effect once and return its original result.
func TestARetriedBatchIsAppliedOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		const done, unheard, refused = 0, 1, 2
		var fates [5]atomic.Int32 // of the shards
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			switch fates[r.Target.Shard].Load() {
			case unheard:
				apply()
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "as the test says")), true
			case refused:
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CLOCK_SKEW, "as the test says")), true
			}
			return apply(), true
		})
		stream, id := h.Stream(t), uint64(0)
		// The wrapper keeps rapid from calling t.Deadline, which panics in virtual time.
		rapid.Check(struct{ rapid.TB }{t}, func(rt *rapid.T) {
			written, own := map[string]int64{}, id // keys of its own
			batch, want := &kvpb.BatchWriteRequest{}, []int64(nil)
			for range rapid.IntRange(1, 12).Draw(rt, "writes") {
				key := fmt.Sprint(own, "/", rapid.IntRange(0, 9).Draw(rt, "key"))
				written[key]++
				increment := &kvpb.IncrementRequest{Key: []byte(key), Delta: 1}
				batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Increment{Increment: increment}})
				want = append(want, written[key])
			}
			session := &kvpb.Session{Client: 7, Sequence: id + 1, AnsweredBelow: id + 1, FirstSentMs: uint64(time.Now().UnixMilli())}
			for left := rapid.IntRange(0, 3).Draw(rt, "times in vain"); left >= 0; left-- {
				for shard := range fates {
					fate := done
					if left > 0 {
						fate = rapid.IntRange(done, refused).Draw(rt, "fate")
					}
					fates[shard].Store(int32(fate))
				}
				id++
				if err := stream.Send(&kvpb.Requests{Requests: []*kvpb.Request{{
					Id: id, Session: session, Call: &kvpb.Request_BatchWrite{BatchWrite: batch},
				}}}); err != nil {
					rt.Fatal(err)
				}
				answers := livetest.CollectResponses(t, stream, 1)[id].GetBatchWrite().GetAnswers()
				if len(answers) != len(want) {
					rt.Fatalf("%d answers to %d writes", len(answers), len(want))
				}
				for i, a := range answers {
					if a.GetIncrement().GetValue() != want[i] && (left == 0 || a.GetError() == nil) {
						rt.Fatalf("write %d of %s: %v, want %d", i, batch.Writes[i].GetIncrement().Key, a, want[i])
					}
				}
			}
		})
	})
}

func TestBatchesHaveTheirOwnMetrics(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		write := &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("k")}}}
		if _, err := h.KV.BatchWrite(livetest.Within(t, 10*time.Second), &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, body := livetest.StatusPage(t, h, "/metrics"); !strings.Contains(body, `miruvor_router_requests_total{call="batch_write",outcome="ok"} 1`) {
			t.Error("the metrics do not know the batch")
		}
	})
}
