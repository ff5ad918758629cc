package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) attach(state *pdpb.RouterState) Attachment {
	a := w.AttachRouter(&pdpb.RouterReport{GrpcAddr: "r:1"})
	w.ApplyRouterState(a, state, w.now)
	return a
}

func TestARouterThatLeavesWithoutStoppingIsAnIssue(t *testing.T) {
	for name, end := range map[string]func(*world){
		"it returns":        func(w *world) { w.attach(&pdpb.RouterState{Instance: "a:1"}) },
		"it is rolled back": func(w *world) { w.attach(nil) },
		"it is forgotten":   func(w *world) { w.wants(w.ForgetRouter("r:1", w.now), 1) },
		"a day passes":      func(w *world) { w.ExpireRouters(w.now.Add(lostRouterShown)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := formed(t)
			a := w.attach(&pdpb.RouterState{Instance: "a:1"})
			b := w.attach(&pdpb.RouterState{Instance: "b:1"}) // behind the same address
			w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1"}, w.now)
			w.DetachRouter(a)
			w.passHealthy(5)
			w.wantsKinds()
			w.passHealthy(1)
			w.ApplyRouterState(b, &pdpb.RouterState{Instance: "b:1"}, w.now)
			w.attach(&pdpb.RouterState{Instance: "c:1"})
			w.wantsKinds(pdpb.FindingRouterLost)
			end(w)
			w.wantsKinds()
		})
	}
}

func TestARecreatedRouterReplacesItsPredecessor(t *testing.T) {
	old := &pdpb.RouterState{Instance: "a:1"}
	for name, end := range map[string]func(*world){
		"its stream has ended":        func(w *world) { w.DetachRouter(w.attach(old)) },
		"its stream hangs":            func(w *world) { w.attach(old) },
		"it outlived the driver":      func(w *world) { w.RestoreRouter(RouterID{"r:1", "a:1"}) },
		"it has been recreated twice": func(w *world) { w.attach(old); w.attach(&pdpb.RouterState{Instance: "b:1"}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := formed(t)
			end(w)
			state := &pdpb.RouterState{Instance: "new:1", AccessRevision: 1}
			a := w.attach(state)
			w.passHealthy(20)
			w.ApplyRouterState(a, state, w.now)
			w.wantsKinds()
			unconfirmed, _ := w.Unconfirmed(1, w.now)
			w.wants(len(unconfirmed), 0)
			w.ExpireRouters(w.now)
			w.wants(len(w.Roster()), 1)
		})
	}
}

func TestARouterThatStopsOrCannotAnnounceItIsNoIssue(t *testing.T) {
	w := formed(t)
	a := w.attach(&pdpb.RouterState{})
	w.ApplyRouterState(a, &pdpb.RouterState{Stopping: true}, w.now)
	w.DetachRouter(a)
	w.DetachRouter(w.attach(nil))
	w.passHealthy(20)
	w.wantsKinds()
}

func TestRoutersGetTimeToFindANewDriver(t *testing.T) {
	w := formed(t)
	w.RestoreRouter(RouterID{"r:1", "a:1"})
	w.passHealthy(15)
	w.wantsKinds()
	w.passHealthy(1)
	w.wantsKinds(pdpb.FindingRouterLost)
}

func TestARoutersBrokenLinkIsAnOutageUnlessItIsRelayed(t *testing.T) {
	w := formed(t)
	w.passHealthy(10)
	a := w.attach(nil)
	report := func(l *pdpb.BrokenLink) []Issue {
		w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1", BrokenLinks: []*pdpb.BrokenLink{l, {Store: 99}}}, w.now)
		return w.Issues(w.now)
	}
	w.wants(len(report(&pdpb.BrokenLink{Store: 1, ForMs: 3000})), 0)
	for _, relayed := range []bool{false, true} {
		got := report(&pdpb.BrokenLink{Store: 1, ForMs: 4000, Cause: "refused", Relayed: relayed})
		w.wantsText(got, "router r:1 (on a:1) cannot reach store 1 at 10.0.0.1:7600 for 4 s: refused")
		w.wants(got[0].Outage, !relayed)
	}
	w.Hangup(w.sessions[3])
	report(&pdpb.BrokenLink{Store: 3, ForMs: 9000})
	w.wantsKinds(pdpb.FindingStoreMissing)
}

func TestOnlyAReportingRouterIsExpectedToConfirm(t *testing.T) {
	w := formed(t)
	wants := func(revision uint64, text string, wait bool) {
		t.Helper()
		routers, expected := w.Unconfirmed(revision, w.now)
		w.wantsText(routers, text)
		w.wants(expected, wait)
	}
	w.attach(&pdpb.RouterState{AccessRevision: 7})
	wants(7, "[]", false)
	wants(8, "not answered yet", true)
	w.passHealthy(6)
	wants(8, "not reported for 6 s", false)
	w.attach(nil)
	wants(7, "too old", false)
}
