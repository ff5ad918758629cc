package resp_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	shardrequest "github.com/miruvor/miruvor/shard/request"
)

// failingWrites answers all writes with an error, and serves reads.
type failingWrites struct {
	resptest.Intercepted
	reason kvpb.Reason
}

func newFailingWrites(reason kvpb.Reason) failingWrites {
	return failingWrites{resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if shardrequest.Writes(r) {
			time.Sleep(time.Millisecond) // lets the time for retries run out
			return resptest.Refuse(reason, "planned")
		}
		return nil
	}), reason}
}

func (f failingWrites) Flush(context.Context, []keyspace.Range) *kvpb.ErrorDetail {
	return kvpb.Detail(f.reason, "planned")
}

func TestAWriteGetsUNKNOWNExactlyIfItMayHaveTakenEffect(t *testing.T) {
	writes := []string{
		"set s 1", "set s 1 get", "incr s", "incrbyfloat s 1", "append s 1", "getdel s", "expire s 100", "del s", "del s l", "mset s 1 b 2", "msetnx b 1 c 2",
		"set s 1; set s 2", "hset h f v", "lpop l", "xadd x * f v", "xgroup create x g 0 mkstream", "rename s b", "lmove l m left left", "pfadd p a",
		"multi; incr s; exec", "multi; incr s; incr b; exec", "multi; rename s b; exec",
		"eval return(redis.call('incr','s')) 1 s", "eval return(redis.pcall('rpush','m','x')) 0",
		"blpop l 0", "blpop m l 0", "blmove l m left left 0",
	}
	for _, row := range append(kvpb.Rows(), kvpb.Row{Reason: 999, Kind: kvpb.Kind_KIND_UNKNOWN}) {
		for _, mode := range []string{resp.MultiKeyAtomic, resp.MultiKeyPerKey} {
			t.Run(fmt.Sprint(row.Reason, " ", mode), func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					store := newFailingWrites(row.Reason)
					resptest.Exchange(t, resptest.Dial(t, store.Store, nil), "set s 1; rpush l a b", "+OK :2")
					c := resptest.Dial(t, store, func(c *resp.Config) {
						c.MultiKey, c.RetryTime = mode, 100*time.Millisecond
						resptest.Concurrent(c) // the connection then outlasts an unknown outcome
					})
					for _, commands := range writes {
						c.Send(resptest.Commands(commands))
						var got string
						for range strings.SplitSeq(commands, "; ") {
							got = c.Answer()
						}
						if got[0] != '-' || strings.HasPrefix(got, "-UNKNOWN ") == (row.Kind == kvpb.Kind_KIND_REFUSED) {
							t.Errorf("%s: %q", commands, got)
						}
					}
				})
			})
		}
	}
}

func TestARefusedFlushMayBeRepeated(t *testing.T) {
	resptest.Exchange(t, resptest.Dial(t, newFailingWrites(kvpb.Reason_REASON_BUSY), nil), "flushall; select 1; flushdb", "-TRYAGAIN +OK -TRYAGAIN")
}
