package guard

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

func guardOfShop(n *pdpb.Namespace) *Guard {
	g := Open()
	n.Name = "shop"
	g.Enforce(&pdpb.AccessPolicy{Revision: 7, Namespaces: []*pdpb.Namespace{n}, Quota: &pdpb.Quota{Keys: 1}})
	return g
}

func TestARouterOpensOnlyAGateThatItsPolicyHasOutlived(t *testing.T) {
	const loading, closed, moved = kvpb.GateKind_GATE_KIND_LOADING, kvpb.GateKind_GATE_KIND_CLOSED, kvpb.GateKind_GATE_KIND_MOVED
	in := func(stage pdpb.SpreadStage) *pdpb.Namespace {
		return &pdpb.Namespace{Id: 1, Spreading: &pdpb.Spreading{Stage: stage, Revision: 5}}
	}
	for name, c := range map[string]struct {
		namespace *pdpb.Namespace
		kind      kvpb.GateKind
		revision  uint64
		want      string
	}{
		"the router is behind":     {in(access.Copying), closed, 8, "retry"},
		"the switch runs":          {in(access.Switching), closed, 5, "retry"},
		"an earlier switch":        {in(access.Switching), closed, 3, "open"},
		"aborted":                  {in(access.Copying), closed, 5, "open"},
		"committed":                {&pdpb.Namespace{Id: 1, Spread: true}, closed, 5, "refuse"},
		"the router is cut off":    {&pdpb.Namespace{Id: 1}, moved, 8, "refuse"},
		"the policy has gone back": {&pdpb.Namespace{Id: 1}, moved, 5, "refuse"},
		"created again":            {&pdpb.Namespace{Id: 2}, moved, 5, "open"},
		"being restored":           {&pdpb.Namespace{Id: 1, Restoring: 6}, loading, 6, "refuse"},
		"a copy":                   {in(access.Copying), loading, 5, "refuse"},
		"a copy without a job":     {&pdpb.Namespace{Id: 1}, loading, 5, "open"},
	} {
		gate := &kvpb.Gate{Prefix: []byte("{__ns:shop__}"), Kind: c.kind, Epoch: command.GateEpoch(c.revision, 1), NamespaceId: 1}
		if c.kind == loading {
			gate.Prefix = []byte("__ns:shop__:")
		}
		if obsolete, refusal := guardOfShop(c.namespace).JudgeGate(gate); obsolete != (c.want == "open") || (refusal != nil) != (c.want == "refuse") {
			t.Errorf("%s: obsolete %v, refusal %v; want %s", name, obsolete, refusal, c.want)
		}
	}
}

func TestTheQuotaOfTheClusterCountsOneCopyOfANamespace(t *testing.T) {
	g := guardOfShop(&pdpb.Namespace{Id: 1, Spreading: &pdpb.Spreading{Stage: access.Copying}})
	counted := Spans(g.state.Load().accounts[clusterAccount].data.spans)
	for key, want := range map[string]bool{"A": true, "k": true, "{__ns:shop__}0:k": true, "__ns:shop__:0:k": false} {
		if counted.Contains([]byte(key)) != want {
			t.Errorf("%s must count: %v", key, want)
		}
	}
}

func TestAStaleReadDoesNotReachBackBeforeTheSwitch(t *testing.T) {
	g := guardOfShop(&pdpb.Namespace{Id: 1, Spread: true, SpreadAtMs: uint64(time.Now().Add(-time.Hour).UnixMilli())})
	for age, want := range map[time.Duration]bool{time.Minute: false, 2 * time.Hour: true} {
		if got := g.MayMissCopy([]byte("__ns:shop__:0:k"), &kvpb.Stale{MaxAgeMs: uint32(age.Milliseconds())}); got != want {
			t.Errorf("a read that allows %v: %v", age, got)
		}
	}
}
