package health

import (
	"fmt"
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
		"it outlived the driver":      func(w *world) { w.RestoreRouter(cluster.RouterID{Addr: "r:1", Instance: "a:1"}, 0) },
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
	w.RestoreRouter(cluster.RouterID{Addr: "r:1", Instance: "a:1"}, 0)
	w.passHealthy(15)
	w.wantsKinds()
	w.passHealthy(1)
	w.wantsKinds(pdpb.FindingRouterLost)
}

func TestARefusedRouterIsAnIssue(t *testing.T) {
	router, why := cluster.RouterCaller{Addr: "r:1", Host: "a"}, cluster.RouterRefusal{Lacks: "routes", Cause: "is too old", Remedy: "upgrade it"}
	for name, end := range map[string]func(*world){
		"it is upgraded":  func(w *world) { w.NoteServedRouter(router) },
		"it is forgotten": func(w *world) { w.wants(w.ForgetRouter("r:1", w.now), 1) },
		"it stays away":   func(w *world) { w.passHealthy(61) },
		"it can serve": func(w *world) {
			w.NoteRefusedRouter(router, cluster.RouterRefusal{Harmless: true}, w.now)
			w.wants(w.status().Notices[0].Kind, pdpb.FindingRouterRefused)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := formed(t)
			w.NoteRefusedRouter(router, why, w.now)
			w.NoteServedRouter(cluster.RouterCaller{Addr: "r:1", Host: "b"}) // behind the same address
			w.passHealthy(300)
			w.wantsIssues("router r:1 (on a) gets no routes, because it is too old: upgrade it; if it is gone for good, `miructl cluster forget-router r:1`")
			end(w)
			w.wantsKinds()
		})
	}
}

func TestAnUnverifiedRouterRequiresActionOnlyIfItIsLost(t *testing.T) {
	w := formed(t)
	why := cluster.RouterRefusal{Lacks: "routes", Unverified: true}
	for i := range 100 {
		w.NoteRefusedRouter(cluster.RouterCaller{Addr: fmt.Sprint("r:", i)}, why, w.now)
	}
	w.wantsKinds()
	w.wants(len(w.Inspect(w.now).RefusedRouters()), 16)
	w.wants(w.status().Notices[0].Kind, pdpb.FindingRouterRefused)

	w.RestoreRouter(cluster.RouterID{Addr: "r:1", Instance: "a:1"}, 0)
	w.passHealthy(16)
	w.wantsKinds(pdpb.FindingRouterRefused, pdpb.FindingRouterLost)
	w.wants(w.NoteRefusedRouter(cluster.RouterCaller{Addr: "old:1"}, cluster.RouterRefusal{Lacks: "routes"}, w.now), true)
}
