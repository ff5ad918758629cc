package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAFormationListsTheEarlierBases(t *testing.T) {
	sh := &shard{record: &metapb.Shard{Generation: 2, Formation: &metapb.Formation{Generation: 2, BaseIndex: 3}}}
	base := sealReport{ReplicaReport: &pdpb.ReplicaReport{Applied: 5, Sealed: &pdpb.SealReport{}}}
	if f, why := new(View).formAt(sh, base, nil, nil, time.Now()); f.BaseOf(2).GetIndex() != 3 {
		t.Errorf("got %v, %s", f, why)
	}
}

func TestAChildThatBeganFromAnOlderParentDoesNotCoverItsEnd(t *testing.T) {
	w := newWorld(t)
	parent := &shard{record: &metapb.Shard{Split: &metapb.Split{EndIndex: 50, Children: []*metapb.SplitChild{{Shard: 1}, {Shard: 2}}}}}
	w.shards[1].record.Formation = &metapb.Formation{Generation: 3, BaseIndex: 90}
	w.wants(w.heldByChildren(parent), 50)
	w.shards[2].record.Formation = &metapb.Formation{Generation: 4, BaseIndex: 90, Earlier: []*metapb.Base{{Generation: 3, Index: 40}}}
	w.wants(w.heldByChildren(parent), 40)
}

func TestOnlyAConnectedStoreIsReachable(t *testing.T) {
	w := formed(t)
	w.wants(w.CheckReachable(3, w.now), nil)
	w.wantsPart(w.CheckReachable(9, w.now), "no store 9")
	w.pass(time.Hour)
	w.wantsPart(w.CheckReachable(3, w.now), "not connected")
}
