package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

func putOf(key, value string) *kvpb.Write {
	return &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

// Results are returned in request order.
func TestABatchIsOneCommandPerShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		batch, commands := &kvpb.BatchWriteRequest{}, map[uint64]int{}
		for i := range 100 {
			batch.Writes = append(batch.Writes, putOf(fmt.Sprint("k", i), "first"))
		}
		batch.Writes = append(batch.Writes, putOf("k7", "last"), &kvpb.Write{
			Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("k8")}},
		})
		attempts := make(chan uint64, 100)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetBatchWrite() != nil {
				attempts <- r.Target.Shard
			}
			return nil, false
		})
		got, err := h.kv.BatchWrite(within(t, 10*time.Second), batch)
		if err != nil || !got.Applied || len(got.Answers) != 102 {
			t.Fatal(got, err)
		}
		for len(attempts) > 0 {
			commands[<-attempts]++
		}
		for shard, n := range commands {
			if n != 1 {
				t.Errorf("shard %d was asked %d times", shard, n)
			}
		}
		first, last := got.Answers[7].GetPut(), got.Answers[100].GetPut() // of k7
		if len(commands) != 4 || !got.Answers[101].GetDelete().Existed || last.Version <= first.Version {
			t.Errorf("%d shards; answers %v", len(commands), got.Answers[100:])
		}
	})
}

func TestAnAtomicBatchOverShardsIsAppliedWholeOrNotAtAll(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		batch := manyPuts("k%d", true)
		batch.Writes[5].GetPut().Condition = &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
		for _, want := range []bool{true, false} {
			got, err := h.kv.BatchWrite(within(t, 10*time.Second), batch)
			if err != nil || got.Applied != want || (got.Answers[5].GetPut().GetPrevious() == nil) != want {
				t.Fatal(got, err)
			}
		}
		for _, w := range batch.Writes {
			if n := h.Applied(string(w.GetPut().Key)); n != 1 {
				t.Errorf("%s was written %d times", w.GetPut().Key, n)
			}
		}
	})
}

func TestAnAtomicBatchWithOneTagAppliesAllOrNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		ctx := within(t, 10*time.Second)
		absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
		for i, want := range []bool{true, false} {
			together := &kvpb.BatchWriteRequest{Atomic: true, Writes: []*kvpb.Write{putOf("{t}a", "1"), putOf("{t}b", "1")}}
			together.Writes[1].GetPut().Condition = absent
			if got, err := h.kv.BatchWrite(ctx, together); err != nil || got.Applied != want {
				t.Fatal(i, got, err)
			}
		}
		if h.Applied("{t}a") != 1 {
			t.Errorf("the first key was written %d times", h.Applied("{t}a"))
		}
	})
}

func TestABatchFailsPerShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := open(t, 4)
		broken := h.ShardOf("a")
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if ident.ShardID(r.Target.Shard) != broken {
				return nil, false
			}
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "in flight")), true
		})
		batch := &kvpb.BatchWriteRequest{}
		for c := 'a'; c < 'k'; c++ {
			batch.Writes = append(batch.Writes, putOf(string(c), "1"))
		}
		got, err := h.kv.BatchWrite(within(t, time.Second), batch)
		if err != nil {
			t.Fatal(err)
		}
		for i, w := range batch.Writes {
			failed := got.Answers[i].GetError().GetReason() == kvpb.Reason_REASON_LEADERSHIP_LOST
			if failed != (h.ShardOf(string(w.GetPut().Key)) == broken) {
				t.Errorf("%q: %v", w.GetPut().Key, got.Answers[i])
			}
		}
	})
}
