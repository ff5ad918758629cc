package health

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestALossIsReportedForADayWhateverFollows(t *testing.T) {
	w := recovering(t)
	w.seal(3)
	record := w.record(1)
	record.Formation.Loss, record.Formation.AtMs = "the power failed", uint64(w.now.UnixMilli())
	w.ApplyShard(record, w.now)

	w.ApplyShard(w.Resolutions(w.now)[0], w.now)
	record = w.record(1)
	w.wants(record.Generation, 2)
	w.succeed()
	w.wantsPart(w.lines(), "in generation 1 from index 0: the power failed")

	record.Split = &metapb.Split{State: metapb.SplitState_SPLIT_STATE_DONE, Children: []*metapb.SplitChild{{Shard: 3}, {Shard: 4}}}
	w.ApplyShard(record, w.now)
	w.pass(cluster.LossShown)
	w.wantsPart(w.lines(), "the power failed; it has since split into shards 3 and 4")
	w.pass(time.Second)
	w.wants(len(w.check().findLosses()), 0)
}
