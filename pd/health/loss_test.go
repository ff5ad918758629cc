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

func TestShardsWithTheSameLossShareAnIssue(t *testing.T) {
	w := formed(t)
	for id, what := range map[uint64]string{1: "forced", 2: "forced", 3: "forced", 4: "the power failed", 5: "forced"} {
		at := w.now.Add(-time.Duration(id) * time.Second)
		w.ApplyShard(&metapb.Shard{Id: id, Generation: 2, Formation: &metapb.Formation{Generation: 2, Loss: what, AtMs: uint64(at.UnixMilli())}}, w.now)
	}
	issues := w.check().findLosses()
	w.wants(len(issues), 2)
	w.wants(issues[0].What, "shards 1-3, 5 were recovered between 1 s and 5 s ago: forced")
	w.wantsPart(issues[1].What, "shard 4 was recovered 4 s ago")
}
