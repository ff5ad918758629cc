package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestALossIsReportedForADayWhateverFollows(t *testing.T) {
	w := sealedWorld(t, told(1, 5, 5), told(2, 5, 5), told(3, 5, 5))
	w.SetLevel(level.Repair)
	record := proto.CloneOf(w.shards[1].record)
	record.Formation.Loss, record.Formation.AtMs = "the power failed", uint64(w.now.UnixMilli())
	w.ApplyShard(record, w.now)

	record = proto.CloneOf(w.resolveOnce())
	w.wants(record.Generation, 2)
	w.succeed()
	w.wantsPart(inOneLine(w.Issues(w.now)), "in generation 1 from index 0: the power failed")

	record.Split = &metapb.Split{State: metapb.SplitState_SPLIT_STATE_DONE, Children: []*metapb.SplitChild{{Shard: 3}, {Shard: 4}}}
	w.ApplyShard(record, w.now)
	w.pass(lossShown)
	w.wantsPart(inOneLine(w.Issues(w.now)), "the power failed; it has since split into shards 3 and 4")
	w.pass(time.Second)
	w.wants(len(w.findLosses(w.now)), 0)
}

func TestARecordKeepsFewLossesAndNoneAtEarlierLevels(t *testing.T) {
	now, record := time.Now(), &metapb.Shard{}
	for generation := range uint32(20) {
		record.Formation = &metapb.Formation{Generation: generation, Loss: "the power failed", AtMs: uint64(now.UnixMilli())}
		record.EarlierLosses = carriedLosses(record, level.Repair, now)
	}
	if l := record.EarlierLosses; len(l) != maxEarlierLosses || l[0].Generation != 0 || l[len(l)-1].Generation != 19 {
		t.Errorf("kept %v", l)
	}
	if l := carriedLosses(record, level.Repair-1, now); l != nil {
		t.Errorf("an earlier release would refuse %v", l)
	}
}
