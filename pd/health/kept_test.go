package health

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestKeptCopiesRequireActionUntilTheyAreGone(t *testing.T) {
	w := formed(t)
	w.reportStats(3, &pdpb.StoreStats{Kept: []*pdpb.KeptCopy{
		{Name: "shard-2.7", Shards: []uint64{2}, Reason: "it is ahead"}, {Name: "store-9", Shards: []uint64{1, 2}},
	}})
	for _, part := range []string{"store 3 keeps 2 copies of shards 1 and 2", "it is ahead", "`miructl kept discard 3 shard-2.7`"} {
		w.wantsPart(w.status().Findings, part)
	}
	w.wants(w.CountKeptCopies(), 2)
	w.reportStats(3, &pdpb.StoreStats{})
	w.wantsIssues()
}
