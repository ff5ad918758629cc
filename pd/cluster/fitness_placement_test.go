package cluster_test

import (
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheBalancerGivesNoLeaderToAStoreThatCannotLead(t *testing.T) {
	for kind, filter := range map[string]string{
		pdpb.ProblemClockSkew:     "clock",
		pdpb.ProblemWritesStalled: "writes",
		pdpb.ProblemDiskHung:      "slow",
		pdpb.ProblemLogMissing:    "log",
		pdpb.ProblemSummaryError:  "",
		pdpb.ProblemGarbageStuck:  "",
		pdpb.ProblemExpiryBehind:  "",
	} {
		pc := placement.NewPlanContext(cluster.SurveyWithProblem(t, kind), placement.Rules{}.WithDefaults())
		filters := map[int]string{3: "no verdict"}
		for _, v := range pc.LeaderVerdicts(&placement.Question{Shard: &pc.Shards[0]}) {
			filters[int(v.Store)] = v.Filter
		}
		if filters[3] != filter {
			t.Errorf("%s: refused by the filter %q, want %q", kind, filters[3], filter)
		}
	}
}
