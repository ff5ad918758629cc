package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestARunOverShardsIsOneTransactionUnlessItIsRefused(t *testing.T) {
	const commands, want = "incr a; incr b; incr c; incr a; lpush a x; incr b; get c; get b", ":1 :1 :1 :2 -WRONGTYPE :2 1 2"
	for _, test := range []struct {
		name     string
		reason   kvpb.Reason
		mostOps  int
		accepted []int // the number of keys in each request that the store accepts
	}{
		{"accepted", kvpb.Reason_REASON_TOO_LARGE, 8, []int{8}},
		{"too large", kvpb.Reason_REASON_TOO_LARGE, 4, []int{4, 4}},
		{"quota", kvpb.Reason_REASON_QUOTA_EXCEEDED, 4, []int{1, 1, 1, 2, 1, 1, 1}},
		{"permission", kvpb.Reason_REASON_PERMISSION_DENIED, 1, []int{1, 1, 1, 1, 1, 1, 1, 1}},
		{"busy", kvpb.Reason_REASON_BUSY, 4, []int{1, 1, 1, 2, 1, 1, 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			sizes := make(chan int, 64)
			c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				ops := max(1, len(resptest.TxnOf(r).GetThenOps()))
				if ops > test.mostOps {
					return resptest.Refuse(test.reason, "")
				}
				sizes <- ops
				return nil
			}), orderedShards)
			resptest.Exchange(t, c, commands, want)
			var got []int
			for len(sizes) > 0 {
				got = append(got, <-sizes)
			}
			if !slices.Equal(got, test.accepted) {
				t.Errorf("requests of %v keys, want %v", got, test.accepted)
			}
		})
	}
}

func TestNoPartOfARunFollowsAWriteInDoubt(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetPut().GetKey()) == "b" {
			return resptest.Refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
		}
		return nil
	}), orderedShards)
	resptest.Exchange(t, c, "set a 1; set b 1; set c 1", "+OK -UNKNOWN -TRYAGAIN")
	expectClosed(t, c)
	if got := m.Keys(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("safety violation: the store has %q", got)
	}
}

func TestScriptsOnDifferentKeysShareCommitsInAnOrderedPipeline(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), orderedShards)
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, evalIncr+"first", ":1") // the script is now known to stay within its keys
	var commands []string
	for i := range 64 {
		commands = append(commands, fmt.Sprint(evalIncr, "k", i))
	}
	resptest.Exchange(t, c, strings.Join(commands, "; "), ":1"+strings.Repeat(" :1", 63))
	if commits := resptest.Metric(s, "script_commits_total"); commits > 48 {
		t.Errorf("%d commits for %d scripts", commits, len(commands))
	}
}
