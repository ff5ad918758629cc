package health

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAClusterIsNotHealthyWhileRoutersReportTimeouts(t *testing.T) {
	w := formed(t)
	silent := func(instance string, shard, msAgo uint64) *pdpb.RouterState {
		return &pdpb.RouterState{Instance: instance, Timeouts: []*pdpb.Timeouts{
			{Cause: pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_ANSWER, Store: 2, Shard: shard, Count: 4, FirstMsAgo: 10_000 + msAgo, LastMsAgo: msAgo},
		}}
	}
	a, b := w.attach(silent("a:1", 1, 9000)), w.attach(silent("b:1", 2, 4000))
	w.wantsKinds(pdpb.FindingRequestsTimeOut)
	w.wants(w.status().Details[0].What, "8 requests of 2 routers timed out within 19 s, last 4 s ago in shard 2: store 2 did not answer in time")
	w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1"}, w.now)
	w.ApplyRouterState(b, &pdpb.RouterState{Instance: "b:1"}, w.now)
	w.wantsKinds()
}
