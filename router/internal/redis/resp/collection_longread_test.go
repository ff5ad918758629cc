package resp_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func TestALargeReplyKeepsItsPlaceInPipelinesAndTransactions(t *testing.T) {
	for _, mode := range []string{resp.PipelinesConcurrent, resp.PipelinesOrdered} {
		s, addr := resptest.Serve(t, resptest.WithSessions(), func(c *resp.Config) { c.Pipelines = mode })
		c, value := redistest.Dial(t, addr), strings.Repeat("v", 3<<20)
		for _, field := range []string{"a", "b", "c"} {
			c.Do("hset", "h", field, value)
		}
		for pipeline, want := range map[string]string{
			"hgetall h": "*6 a V b V c V", "hlen h; hvals h; hlen h": ":3 *3 V V V :3", "hset h d 1; hvals h; hdel h d": ":1 *4 V V V 1 :1",
			"multi; hvals h; get other; exec": "+OK +QUEUED +QUEUED *2 *3 V V V $-1",
		} {
			c.Send(resptest.Commands(pipeline))
			var got strings.Builder
			for range strings.SplitSeq(pipeline, "; ") {
				got.WriteString(strings.ReplaceAll(c.Answer(), value, "V"))
			}
			if resptest.Brief(got.String()) != want {
				t.Errorf("%s, %s: %.300q", mode, pipeline, got.String())
			}
		}
		waittest.Until(t, "all memory is released", func() bool { return s.Held() == 0 })
	}
}

// longList has a list that is long for tiny thresholds. afterRead sees the response to each op in a get.
func longList(t *testing.T, afterRead func(*resptest.Store, collection.Code, *kvpb.Response)) *redistest.Conn {
	t.Cleanup(threshold.UseTiny())
	store := resptest.NewStore()
	c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
		response := store.Do(r)
		afterRead(store, collection.CodeOf(r.GetGet().GetOp()), response)
		return response
	}), nil)
	resptest.Exchange(t, c, "rpush l "+resptest.Numbered("e", 2000)+" x y x", ":2003")
	return c
}

func TestEveryLongSearchIsALongRead(t *testing.T) {
	for pipeline, want := range map[string]string{
		"lrem l 0 none": ":0", "lpos l x count 0": "*2 :2000 :2002", "linsert l after y z; lindex l -2": ":2004 z",
		"lpush l x; lrem l 2 x; lrem l 0 y; lrange l -2 -1":             ":2004 :2 :1 *2 e1999 x",
		"multi; lpop l; lrem l 0 x; lpos l y; exec; lrange l -2 -1":     "+OK +QUEUED +QUEUED +QUEUED *3 e0 :2 :1999 *2 e1999 y",
		resptest.CallArgs + "lpop l; " + resptest.CallArgs + "lpos l y": "e0 :2000",
	} {
		var reads atomic.Int64
		c := longList(t, func(_ *resptest.Store, code collection.Code, _ *kvpb.Response) {
			if code == collection.LongRead {
				reads.Add(1)
			}
		})
		resptest.Exchange(t, c, pipeline, want)
		if reads.Load() == 0 {
			t.Errorf("%s has searched in the log or in the router", pipeline)
		}
	}
}

func TestALongSearchNeverWritesToAListThatHasChanged(t *testing.T) {
	var reads atomic.Int64
	push := collection.AppendOp(nil, &collection.Op{Code: collection.LPush, Args: [][]byte{[]byte("new")}})
	c := longList(t, func(store *resptest.Store, code collection.Code, _ *kvpb.Response) {
		if code == collection.LongRead && reads.Add(1) <= 2 {
			store.Do(write.OpWrite([]byte("l"), push, 0))
		}
	})
	resptest.Exchange(t, c, "lrem l 0 y; lrange l -3 -1; llen l", ":1 *3 e1999 x x :2004")
}

func TestALongReadStartsAgainIfAPartIsLost(t *testing.T) {
	var lost atomic.Bool
	c := longList(t, func(_ *resptest.Store, code collection.Code, response *kvpb.Response) {
		if code == collection.NextPart && !lost.Swap(true) {
			response.GetGet().Value = collection.Part{}.Encode()
		}
	})
	resptest.Exchange(t, c, "rpush l x x x; lpos l x count 0", ":2006 *5 :2000 :2002 :2003 :2004 :2005")
	if !lost.Load() {
		t.Error("the reply had one part")
	}
}

// timedStore notes how much time the last request of a job had.
type timedStore struct {
	resptest.Intercepted
	allowed *atomic.Int64
}

func (s timedStore) StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
	s.allowed.Store(int64(time.Until(o.Until)))
	s.Intercepted.StartInternal(r, o, respond)
}

func TestALongSearchThatBecomesAJobGetsMoreTimeOnlyOnce(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	var refused atomic.Bool
	store := timedStore{allowed: new(atomic.Int64), Intercepted: resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if collection.CodeOf(r.GetGet().GetOp()) == collection.LongRead && !refused.Swap(true) {
			return resptest.Refuse(kvpb.Reason_REASON_BUSY, "")
		}
		return nil
	})}
	c := resptest.Dial(t, store, func(*resp.Config) {})
	resptest.Exchange(t, c, "rpush l "+resptest.Numbered("e", 2000), ":2000")
	resptest.Exchange(t, c, "lrem l 0 e1999", ":1")
	if got := time.Duration(store.allowed.Load()); got <= 0 || got > optimistic.WideTimes*store.Timeout() {
		t.Errorf("the job has %v, and a request %v", got, store.Timeout())
	}
}
