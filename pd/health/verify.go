package health

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// DifferenceIssues returns health issues for the replicas whose data was found to differ from other replicas. If
// withKeys is set, the issues name the differing keys, which only administrators may see.
func DifferenceIssues(differences []cluster.Difference, withKeys bool) (all []Issue) {
	for _, d := range differences[:min(len(differences), maxIssues)] {
		where := ""
		if withKeys && len(d.Keys) > 0 {
			where = " (first in " + strings.Join(d.Keys, ", ") + ")"
		}
		if len(d.Disputed) > 0 {
			all = append(all, disputeIssue(d, where))
		} else {
			all = append(all, minorityIssue(d, where))
		}
	}
	return all
}

func minorityIssue(d cluster.Difference, where string) Issue {
	return Issue{
		Kind: pdpb.FindingReplicaDiffers, Shard: d.Shard, Store: d.Store,
		What: fmt.Sprintf("the replica of shard %v on store %v differs from the majority%s, and is suspended", d.Shard, d.Store, where),
		Todo: fmt.Sprintf("save its data directory for a bug report, and run `miructl shard rebuild %v %v`", d.Shard, d.Store),
	}
}

func disputeIssue(d cluster.Difference, where string) Issue {
	var stores []string
	for _, id := range d.Disputed {
		stores = append(stores, "store "+id.String())
	}
	return Issue{
		Kind: pdpb.FindingReplicasDisagree, Shard: d.Shard,
		What: fmt.Sprintf("the replicas of shard %v differ%s, and no majority confirms %s", d.Shard, where, strings.Join(stores, " or ")),
		Todo: fmt.Sprintf("run `miructl cluster verify %v` with all its stores up; if that does not decide it, see docs/operations/verify.md", d.Shard),
	}
}
