package health

import (
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAVoidSplitIsAnIssueOnlyIfItsCopiesDiffered(t *testing.T) {
	w := formed(t)
	for _, diverged := range []bool{false, true} {
		record := w.record(1)
		record.Split = &metapb.Split{State: metapb.SplitState_SPLIT_STATE_VOID, Diverged: diverged, EndedMs: w.now.UnixMilli()}
		w.ApplyShard(record, w.now)
		w.wants(len(w.issues()) > 0, diverged)
	}
}

func TestASplitThatEtcdDoesNotRecordIsAnIssue(t *testing.T) {
	w := formed(t)
	child := running(3, 2, 2, 1)
	child.End = &pdpb.EndProof{Parent: 1, Generation: 1, Child: 3}
	w.report(2, false, child)
	w.wantsPart(w.issues(), "shard 1 has split, but etcd does not record that")
	w.wantsPart(w.issues(), "store 2 has 1 replica (of shard 3) that etcd does not record")
}

func TestAChildWithoutStateSaysWhetherItCanCopyItsParent(t *testing.T) {
	w := formed(t)
	parent := w.BeginSplit(1, 3, cluster.SplitOrigin{}, w.now).Parent
	parent.Split.State = metapb.SplitState_SPLIT_STATE_ENDED
	w.ApplyShard(parent, w.now)
	for _, child := range parent.Split.Children {
		child.Members = running(int(child.Shard), 1, 0, 0).Peers
		w.ApplyShard(parent.BegunChild(child, 60, 1), w.now)
	}
	w.passHealthy(6)
	w.wants(w.outage(1), "")
	w.wantsPart(w.outage(3), "no store that answers has its state; start its other stores again")

	ended := running(1, 2, 0, 1)
	ended.Applied, ended.End = 60, &pdpb.EndProof{Parent: 1, Generation: 1, Child: 3}
	w.report(2, false, ended)
	w.wantsPart(w.outage(3), "it is being copied from that shard")
}
