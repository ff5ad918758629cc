package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOnlyPresentRoutersAreOriginsOfTraffic(t *testing.T) {
	w := formed(t)
	a := w.attach(&pdpb.RouterState{Instance: "a:1", Traffic: &pdpb.RouterTraffic{}, BrokenLinks: []*pdpb.BrokenLink{{Store: 2}}})
	w.wants(len(w.Survey(w.now).Origins.Routers[0].Unreachable), 1)
	w.DetachRouter(a)
	w.wants(len(w.Survey(w.now).Origins.Routers), 0)
}

func TestARouterThatHasNotReportedMakesTheOriginsUnknown(t *testing.T) {
	for _, state := range []*pdpb.RouterState{nil, {Instance: "a:1"}} {
		w := formed(t)
		a := w.attach(state)
		w.wants(w.Survey(w.now).Origins.Unknown != "", true)
		w.DetachRouter(a)
		w.wants(w.Survey(w.now).Origins.Unknown, "")
	}
}

func TestANewDriverAwaitsTheOriginsForALimitedTime(t *testing.T) {
	w := formed(t)
	w.RestoreRouter(RouterID{"r:1", "a:1"}, 0)
	w.wants(w.Survey(w.now).Origins.Awaited, true)
	w.wants(w.Survey(w.now.Add(2*settleTime)).Origins.Awaited, false)
	w.attach(&pdpb.RouterState{Instance: "a:1"})
	w.wants(w.Survey(w.now).Origins.Awaited, false)
}
