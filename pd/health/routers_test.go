package health

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARouterThatLeavesWithoutStoppingIsAnIssue(t *testing.T) {
	for name, end := range map[string]func(*world){
		"it returns":        func(w *world) { w.attach(&pdpb.RouterState{Instance: "a:1"}) },
		"it is rolled back": func(w *world) { w.attach(nil) },
		"it is forgotten":   func(w *world) { w.wants(w.ForgetRouter("r:1", w.now), 1) },
		"a day passes":      func(w *world) { w.ExpireRouters(w.now.Add(24 * time.Hour)) },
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
		"it outlived the driver":      func(w *world) { w.RestoreRouter(cluster.RouterID{Addr: "r:1", Instance: "a:1"}) },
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
	w.RestoreRouter(cluster.RouterID{Addr: "r:1", Instance: "a:1"})
	w.passHealthy(15)
	w.wantsKinds()
	w.passHealthy(1)
	w.wantsKinds(pdpb.FindingRouterLost)
}
