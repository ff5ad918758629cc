package health

import (
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findTimeAhead reports the shards whose time does not advance because the stores' clocks are behind it (R86).
func (c *check) findTimeAhead() []Issue {
	var worst cluster.ShardFacts
	ahead := 0
	for _, sh := range c.shards {
		if sh.TimeAhead > 0 {
			ahead++
		}
		if sh.TimeAhead > worst.TimeAhead {
			worst = sh
		}
	}
	if ahead == 0 {
		return nil
	}
	issue := issuef("the time of %s is up to %s ahead of the stores' clocks; until they get there, keys do not expire and transactions can fail",
		plural.Of(ahead, "shard"), phrase.Duration(worst.TimeAhead))
	issue.Kind, issue.Shard = pdpb.FindingShardTimeAhead, worst.ID
	if worst.NeedsTimeReset() {
		issue = issue.do("correct the clocks if they are behind; if they are right, `miructl cluster reset-time`")
	}
	return []Issue{issue}
}
