package health

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) reportEtcd(router string, watches uint32, state *pdpb.EtcdState) {
	a := w.AttachRouter(&pdpb.RouterReport{GrpcAddr: router, NewestLevel: uint32(level.Newest)})
	w.ApplyRouterState(a, &pdpb.RouterState{Namespaces: []*pdpb.NamespaceUsage{{Id: 7, Etcd: state, EtcdWatches: watches}}}, w.now)
}

func (w *world) setEtcd(restoring uint64) {
	w.SetNamespaces(&pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "k8s", Id: 7, Etcd: true, Restoring: restoring}}})
}

func TestALostHeadIsAnIssueUntilItsRestoreBegins(t *testing.T) {
	w := formed(t)
	w.setEtcd(0)
	w.wants(EtcdIssues(w.Inspect(w.now)), "[]")
	w.reportEtcd("r:1", 0, &pdpb.EtcdState{HeadLost: true})
	w.wantsPart(EtcdIssues(w.Inspect(w.now)), "`miructl backup restore --namespace k8s --replace`")
	w.setEtcd(5)
	w.wants(EtcdIssues(w.Inspect(w.now)), "[]")
}

func TestARouterThatHasJustStartedHidesNoLagOfTrimming(t *testing.T) {
	w := formed(t)
	w.setEtcd(0)
	w.reportEtcd("r:1", 2, &pdpb.EtcdState{Revision: 9, TrimLagMs: 120_000})
	w.wants(EtcdIssues(w.Inspect(w.now)), "[]")
	w.reportEtcd("r:2", 3, &pdpb.EtcdState{ReadMsAgo: 5000, Revision: 8, TrimLagMs: 660_000})
	w.wantsPart(EtcdIssues(w.Inspect(w.now)), "its old history is 11 min behind")
	usage := w.Inspect(w.now).Namespaces().Usage[7]
	w.wants([]any{usage.Etcd.Revision, usage.EtcdWatches}, "[9 5]")
}

func TestAnEtcdWithoutALogOnDiskGetsANote(t *testing.T) {
	w := formed(t)
	w.wants(w.status().Notices, "[]")
	w.setEtcd(0)
	w.wantsKinds()
	w.wantsPart(w.status().Notices, "namespace k8s is less durable than etcd")
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.wants(w.status().Notices, "[]")
}
