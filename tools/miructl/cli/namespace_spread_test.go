package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/spread"
)

func TestSpreadingAsksAUserAndStopsAScriptOnlyIfSomethingBreaks(t *testing.T) {
	excess := spread.Plan{Excesses: []spread.Excess{{Command: "rename", Limit: "bytes", Allowed: 1000, Largest: 3000, Count: 2, LastMsAgo: 5000}}}
	const refusal = "RENAME: up to 3,000 bytes, where 1,000 are allowed; 2 calls, the last 5s ago"
	for name, c := range map[string]struct {
		plan        spread.Plan
		atTerminal  bool
		typed, want string
	}{
		"a script":                {want: "<nil>"},
		"a script with snapshots": {plan: spread.Plan{RangeUses: []spread.RangeUse{{Kind: "snapshots"}}}, want: "<nil>"},
		"a script with full keys": {plan: spread.Plan{FullKeyClients: []string{"ann"}}, want: "not confirmed"},
		"a script over a limit":   {plan: excess, want: refusal},
		"a user who declines":     {atTerminal: true, typed: "no\n", want: "not confirmed"},
		"a user who agrees":       {atTerminal: true, typed: "shop\n", want: "<nil>"},
		"a user over a limit":     {plan: excess, atTerminal: true, typed: "shop\n", want: refusal},
	} {
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		cmd.SetIn(strings.NewReader(c.typed))
		cmd.SetErr(new(strings.Builder))
		c.plan.Namespace = "shop"
		if got := fmt.Sprint(confirmSpreading(cmd, c.plan, c.atTerminal)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestTheDryRunAdvisesATagOrANamespaceOnlyForAQueue(t *testing.T) {
	uses := []spread.RangeUse{{Kind: "scripts", Count: 2}}
	for want, plan := range map[bool]spread.Plan{true: {KeyUses: uses}, false: {RangeUses: uses}} {
		var out strings.Builder
		showSpreadPlan(&out, plan)
		if got := out.String(); !strings.Contains(got, "scripts: 2 calls") || strings.Contains(got, "a namespace of its own") != want {
			t.Errorf("it prints:\n%s", got)
		}
	}
}

func TestASpreadingHasItsStageWithoutReportsOfProgress(t *testing.T) {
	n := &pdpb.Namespace{Name: "shop", Spreading: &pdpb.Spreading{Stage: access.Cleaning}}
	if got := viewNamespace(&pdpb.NamespaceStatus{Namespace: n, Usage: &pdpb.NamespaceUsage{SpreadRuns: true}}).Spreading.String(); got != "cleaning up" {
		t.Errorf("got %q", got)
	}
}

func TestTheUserOfANamespaceHasAnEffectWithoutAuthentication(t *testing.T) {
	for namespace, want := range map[string]string{"": "no effect", "shop": "select it already"} {
		after := &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "ann", Namespace: namespace}}}
		if got := noteWhileOpen(&pdpb.AccessPolicy{}, after); !strings.Contains(got, want) {
			t.Errorf("namespace %q: got %q", namespace, got)
		}
	}
}
