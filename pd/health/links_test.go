package health

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func refusedBy(store uint64) []*pdpb.BrokenLink {
	return []*pdpb.BrokenLink{{Store: store, Cause: "refused"}}
}

func TestABrokenLinkIsNamedUntilItIsRepaired(t *testing.T) {
	silence := func() []*pdpb.BrokenLink { return []*pdpb.BrokenLink{{Store: 1, Inbound: true, Cause: "silent\x1b"}} }
	for _, c := range []struct {
		cause string
		links reportedLinks
	}{
		{"refused", reportedLinks{1: refusedBy(3), 2: nil, 3: nil}},
		{"refused", reportedLinks{1: refusedBy(3), 2: nil, 3: silence()}},
		{"silent?", reportedLinks{1: nil, 2: nil, 3: silence()}},
	} {
		w := formed(t)
		w.passWithLinks(3, c.links)
		w.wantsIssues("1 link between stores is connecting")
		w.passWithLinks(1, c.links)
		w.wantsKinds(pdpb.FindingStoreLink)
		w.wantsPart(w.issues(), "store 1 cannot reach store 3 at 10.0.0.3:7600 for 4 s: "+c.cause+": check the firewalls")
		w.wants(fmt.Sprint(CountBrokenLinks(w.Inspect(w.now))), "1 0")
		w.passHealthy(1)
		w.wantsIssues()
	}
}

func TestAStoreThatPausesOrRestartsBreaksNoLink(t *testing.T) {
	w := formed(t)
	w.passHealthy(10)
	links := reportedLinks{1: refusedBy(3), 2: refusedBy(3)}
	w.passWithLinks(5, links)
	w.wantsKinds(pdpb.FindingLinksPending)
	w.Hangup(w.sessions[3])
	w.passWithLinks(60, links)
	w.wantsKinds(pdpb.FindingStoreMissing)

	w.restart(3, 2)
	links[3] = nil
	w.passWithLinks(3, links)
	w.wantsKinds(pdpb.FindingLinksPending)
}

func TestARoutersBrokenLinkIsAnOutageUnlessItIsRelayed(t *testing.T) {
	w := formed(t)
	w.passHealthy(10)
	a := w.attach(nil)
	report := func(l *pdpb.BrokenLink) []Issue {
		w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1", BrokenLinks: []*pdpb.BrokenLink{l, {Store: 99}}}, w.now)
		return w.issues()
	}
	w.wants(len(report(&pdpb.BrokenLink{Store: 1, ForMs: 3000})), 0)
	for _, relayed := range []bool{false, true} {
		got := report(&pdpb.BrokenLink{Store: 1, ForMs: 4000, Cause: "refused", Relayed: relayed})
		w.wantsPart(got, "router r:1 (on a:1) cannot reach store 1 at 10.0.0.1:7600 for 4 s: refused")
		w.wants(got[0].Outage, !relayed)
	}
	w.Hangup(w.sessions[3])
	report(&pdpb.BrokenLink{Store: 3, ForMs: 9000})
	w.wantsKinds(pdpb.FindingStoreMissing)
}
