package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
)

func TestARecordKeepsFewLosses(t *testing.T) {
	now, record := time.Now(), &metapb.Shard{}
	for generation := range uint32(20) {
		record.Formation = &metapb.Formation{Generation: generation, Loss: "the power failed", AtMs: uint64(now.UnixMilli())}
		record.EarlierLosses = new(View).carriedLosses(record, now)
	}
	if l := record.EarlierLosses; len(l) != maxEarlierLosses || l[0].Generation != 0 || l[len(l)-1].Generation != 19 {
		t.Errorf("kept %v", l)
	}
}
