package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestARecordKeepsFewLossesAndNoneAtEarlierLevels(t *testing.T) {
	now, record := time.Now(), &metapb.Shard{}
	for generation := range uint32(20) {
		record.Formation = &metapb.Formation{Generation: generation, Loss: "the power failed", AtMs: uint64(now.UnixMilli())}
		record.EarlierLosses = new(View).carriedLosses(record, level.Repair, now)
	}
	if l := record.EarlierLosses; len(l) != maxEarlierLosses || l[0].Generation != 0 || l[len(l)-1].Generation != 19 {
		t.Errorf("kept %v", l)
	}
	if l := new(View).carriedLosses(record, level.Repair-1, now); l != nil {
		t.Errorf("an earlier release would refuse %v", l)
	}
}
