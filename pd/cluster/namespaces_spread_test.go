package cluster

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheProgressOfASpreadingIsTheLatestOfItsRunAndStage(t *testing.T) {
	sum := &pdpb.NamespaceUsage{}
	for _, p := range []*metapb.SpreadProgress{
		{Attempt: 7, ElapsedMs: 2, Keys: 20}, {Attempt: 7, ElapsedMs: 1}, {Attempt: 6, ElapsedMs: 9}, {Attempt: 7, ElapsedMs: 9, Cleaning: true}, nil,
	} {
		addSpreadReport(sum, &pdpb.NamespaceUsage{SpreadProgress: p}, &pdpb.Spreading{Stage: access.Copying, Attempt: 7}, 0)
	}
	if sum.SpreadProgress.GetKeys() != 20 {
		t.Errorf("the progress is %v", sum.SpreadProgress)
	}
}

func TestTheRisksOfASpreadingAreSummedOverRouters(t *testing.T) {
	report := func(count, largest, msAgo uint64) *pdpb.NamespaceUsage {
		return &pdpb.NamespaceUsage{
			SpreadExcesses:  []*pdpb.LimitExcess{{Command: "rename", Limit: "bytes", Allowed: 8, Largest: largest, Count: count, LastMsAgo: msAgo}},
			SpreadRangeUses: []*pdpb.RangeUse{{Kind: "snapshots", Count: count, LastMsAgo: msAgo}},
		}
	}
	sum := &pdpb.NamespaceUsage{}
	addSpreadReport(sum, report(1, 30, 10), nil, 5)
	addSpreadReport(sum, report(2, 20, 100), nil, 0)
	if !proto.Equal(sum, report(3, 30, 15)) {
		t.Errorf("the sum is %v", sum)
	}
}
