package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestKeptCopiesRequireActionUntilTheyAreGone(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.reportStats(3, &pdpb.StoreStats{Kept: []*pdpb.KeptCopy{
		{Name: "shard-2.7", Shards: []uint64{2}, Reason: "it is ahead"}, {Name: "store-9", Shards: []uint64{1, 2}},
	}})
	for _, part := range []string{"store 3 keeps 2 copies of shards 1 and 2", "it is ahead", "`miructl kept discard 3 shard-2.7`"} {
		w.wantsPart(w.Status(w.now).Findings, part)
	}
	w.wants(KeptIn(w.View).Count(), 2)
	w.reportStats(3, &pdpb.StoreStats{})
	w.wantsIssues()

	w.wants(KeptIn(w.View).CheckReachable(3, w.now), nil)
	w.wantsPart(KeptIn(w.View).CheckReachable(9, w.now), "no store 9")
	w.pass(time.Hour)
	w.wantsPart(KeptIn(w.View).CheckReachable(3, w.now), "not connected")
}

func TestAFormationListsTheEarlierBasesFromItsLevelOn(t *testing.T) {
	for at, want := range map[level.Level]uint64{level.Repair - 1: 0, level.Repair: 3} {
		v := &View{}
		v.SetLevel(at)
		sh := &shard{record: &metapb.Shard{Generation: 2, Formation: &metapb.Formation{Generation: 2, BaseIndex: 3}}}
		base := sealReport{ReplicaReport: &pdpb.ReplicaReport{Applied: 5, Sealed: &pdpb.SealReport{}}}
		if f, why := v.formAt(sh, base, nil, nil, time.Now()); f.BaseOf(2).GetIndex() != want {
			t.Errorf("at level %d: %v, %s", at, f, why)
		}
	}
}

func TestAChildThatBeganFromAnOlderParentDoesNotCoverItsEnd(t *testing.T) {
	w := newWorld(t)
	parent := &shard{record: &metapb.Shard{Split: &metapb.Split{EndIndex: 50, Children: []*metapb.SplitChild{{Shard: 1}, {Shard: 2}}}}}
	w.shards[1].record.Formation = &metapb.Formation{Generation: 3, BaseIndex: 90}
	w.wants(KeptIn(w.View).heldByChildren(parent), 50)
	w.shards[2].record.Formation = &metapb.Formation{Generation: 4, BaseIndex: 90, Earlier: []*metapb.Base{{Generation: 3, Index: 40}}}
	w.wants(KeptIn(w.View).heldByChildren(parent), 40)
}
