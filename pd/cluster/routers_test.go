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

func TestOnlyAReportingRouterIsExpectedToConfirm(t *testing.T) {
	w := formed(t)
	wants := func(revision uint64, text string, wait bool) {
		t.Helper()
		routers, expected := w.Unconfirmed(revision, w.now)
		w.wantsPart(routers, text)
		w.wants(expected, wait)
	}
	w.attach(&pdpb.RouterState{AccessRevision: 7})
	wants(7, "[]", false)
	wants(8, "not answered yet", true)
	w.passHealthy(6)
	wants(8, "not reported for 6 s", false)
	w.attach(nil)
	wants(7, "not reported its state", false)
}
