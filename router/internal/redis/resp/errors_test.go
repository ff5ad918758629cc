package resp_test

import (
	"context"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// failing answers the requests of some keys with a reason.
type failing struct {
	*resptest.Store
	reasons map[string]kvpb.Reason
}

func (f failing) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	if reason, fails := f.reasons[keyOf(r)]; fails {
		respond(resptest.Refuse(reason, "shard 3\r\nhas no quorum"))
		return
	}
	f.Store.Start(ctx, r, respond)
}

func TestErrorsStateTheOutcome(t *testing.T) {
	f := failing{resptest.NewStore(), map[string]kvpb.Reason{
		"down": kvpb.Reason_REASON_NO_QUORUM, "lost": kvpb.Reason_REASON_CONNECTION_LOST,
		"busy": kvpb.Reason_REASON_BUSY, "early": kvpb.Reason_REASON_NOT_READY,
	}}
	_, addr := resptest.Serve(t, f, func(c *resp.Config) { c.MultiKey, c.Pipelines = resp.MultiKeyPerKey, resp.PipelinesConcurrent })
	c := redistest.Dial(t, addr)
	const why = " shard 3  has no quorum\r\n" // line breaks would end the answer
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"get", "down"}, "-CLUSTERDOWN" + why},
		{[]string{"set", "down", "1"}, "-CLUSTERDOWN" + why},
		{[]string{"incr", "lost"}, "-UNKNOWN" + why},
		{[]string{"set", "busy", "1"}, "-TRYAGAIN" + why},
		{[]string{"get", "early"}, "-LOADING" + why},
		{[]string{"mget", "a", "down"}, "-CLUSTERDOWN" + why},
		// Nothing was written: a refusal may say so.
		{[]string{"mset", "down", "1"}, "-CLUSTERDOWN" + why},
		{[]string{"mset", "down", "1", "busy", "2"}, "-CLUSTERDOWN" + why},
		// Some of it was, or may have been: then a refusal would lie.
		{[]string{"mset", "a", "1", "down", "2"}, "-UNKNOWN 1 of 2 keys were written, for the others: CLUSTERDOWN" + why},
		{[]string{"mset", "down", "1", "lost", "2", "a", "3"}, "-UNKNOWN 1 of 3 keys were written, for the others: UNKNOWN" + why},
	} {
		if got := c.Do(step.args...); got != step.want {
			t.Errorf("%q: %q, want %q", step.args, got, step.want)
		}
	}
}
