package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// refusingShared is a store that refuses every request with several writes or reads. Like a router, it refuses a batch
// by refusing each write.
func refusingShared(d *kvpb.ErrorDetail) resp.Store {
	return resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if writes := r.GetBatchWrite().GetWrites(); len(writes) > 1 {
			answers := slices.Repeat([]*kvpb.WriteAnswer{{Is: &kvpb.WriteAnswer_Error{Error: d}}}, len(writes))
			return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{Answers: answers}}}
		}
		if len(resptest.TxnOf(r).GetThenOps()) > 1 {
			return kvpb.ErrorResponse(d)
		}
		return nil
	})
}

func TestMergedCommandsRunAloneAfterARefusal(t *testing.T) {
	notKept := kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "")
	notKept.ResultNotKept = true
	refusals := []*kvpb.ErrorDetail{notKept}
	for _, reason := range []kvpb.Reason{
		kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_UNIMPLEMENTED, kvpb.Reason_REASON_INVALID_ARGUMENT, kvpb.Reason_REASON_QUOTA_EXCEEDED,
		kvpb.Reason_REASON_PERMISSION_DENIED, kvpb.Reason_REASON_READ_ONLY,
	} {
		refusals = append(refusals, kvpb.Detail(reason, ""))
	}
	for _, d := range refusals {
		for _, layout := range []func(*resp.Config){inRoot, resptest.InShop} {
			resptest.Exchange(t, resptest.Dial(t, refusingShared(d), layout),
				"rpush l a b c; lpop l; lpop l; llen l; lindex l 0; incr n; incr n; getdel n; setnx n 5; get n", ":3 a b :1 c :1 :2 2 :1 5")
		}
	}
}

func TestMergedWritesNeverRunAgainAfterAnUnknownOutcome(t *testing.T) {
	unknown := kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "")
	unknown.Kind = kvpb.Kind_KIND_UNKNOWN
	c := resptest.Dial(t, refusingShared(unknown), resptest.Concurrent)
	c.Send(resptest.Commands("incr n; incr n; get n"))
	if got := resptest.Brief(c.Answer() + c.Answer() + c.Answer()); !strings.HasSuffix(got, " $-1") {
		t.Fatalf("safety violation: %s", got)
	}
}

// The pops together return more than a shard keeps, so they become a job, whose commit the store finds busy.
func TestMergedWritesRunAloneIfTheirJobFails(t *testing.T) {
	element := strings.Repeat("e", 40<<10)
	for _, layout := range []func(*resp.Config){inRoot, resptest.InShop} {
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if len(resptest.TxnOf(r).GetCompare()) > 0 {
				return resptest.Refuse(kvpb.Reason_REASON_BUSY, "")
			}
			return nil
		}), layout)
		c.Do("rpush", "l", element, element)
		resptest.Exchange(t, c, "lpop l; lpop l", element+" "+element)
	}
}

func TestRepliesThatOnlyTogetherExceedTheMemoryLimitArrive(t *testing.T) {
	const keys = 7
	value := strings.Repeat("v", 1<<20)
	for _, layout := range []func(*resp.Config){inRoot, resptest.InShop} {
		s, addr := resptest.Serve(t, resptest.NewStore(), layout)
		c := redistest.Dial(t, addr)
		for i := range keys {
			c.Do("set", fmt.Sprint("k", i), value)
			c.Do("hset", "h", fmt.Sprint("f", i), value)
		}
		release := s.LeaveMemory(3 << 20)
		for _, form := range []string{"get k#", "mget k# none", "hget h f#", "get k#; set other 1", "multi; get k#; exec"} {
			var pipeline []string
			for i := range keys {
				pipeline = append(pipeline, strings.Split(strings.ReplaceAll(form, "#", fmt.Sprint(i)), "; ")...)
			}
			c.Send(resptest.Pipeline(pipeline...))
			values := 0
			for range pipeline {
				values += strings.Count(c.Answer(), value)
			}
			if values != keys {
				t.Errorf("%s: %d of %d values", form, values, keys)
			}
		}
		release()
		waittest.Until(t, "all memory is released", func() bool { return s.Held() == 0 })
	}
}

func TestARepeatedReadIsFollowedByNoOlderOneInAnOrderedPipeline(t *testing.T) {
	store := resptest.NewStore()
	store.Data.Put("a", strings.Repeat("v", 1<<20))
	store.Data.Put("b", strings.Repeat("v", 1<<20))
	store.Data.Put("small", "old")
	s, addr := resptest.Serve(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "b" {
			store.Data.Put("small", "new")
		}
		return nil
	}), func(c *resp.Config) { c.Pipelines = resp.PipelinesOrdered })
	defer s.LeaveMemory(3 << 19)()
	c := redistest.Dial(t, addr)
	c.Send(resptest.Commands("get a; get b; get small"))
	c.Answer()
	c.Answer()
	if got := resptest.Brief(c.Answer()); got != "new" {
		t.Fatalf("safety violation: the last read shows %q", got)
	}
}

func TestAScriptThatOnlyReadsSurvivesTheRefusedWriteOfItsRound(t *testing.T) {
	store := resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if r.GetPut() != nil || slices.ContainsFunc(resptest.TxnOf(r).GetThenOps(), func(op *kvpb.TxnOp) bool { return op.GetWrite() != nil }) {
			return resptest.Refuse(kvpb.Reason_REASON_READ_ONLY, "")
		}
		return nil
	})
	const pair = "eval return(redis.call('exists',KEYS[1])) 1 k; " + evalIncr + "k"
	c := resptest.Dial(t, store, nil)
	for range 5 { // The scheduler decides which scripts share a round.
		resptest.Exchange(t, c, pair+strings.Repeat("; "+pair, 9), ":0 -READONLY"+strings.Repeat(" :0 -READONLY", 9))
	}
}
