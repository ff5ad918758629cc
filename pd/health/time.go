package health

import (
	"time"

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

// EarlyExpiries reports each fault of the last 24 hours in which wrong clocks may have ended TTLs early (R87).
func EarlyExpiries(in cluster.Inspector) (all []Issue) {
	for _, f := range in.EarlyExpiries() {
		issue := issuef("keys of %s may have expired early, because the stores' clocks were ahead", plural.Of(f.Shards, "shard"))
		issue.Kind = pdpb.FindingKeysExpiredEarly
		at := "TIME`, with a time before the fault"
		if !f.Right.IsZero() {
			right := f.Right.UTC().Format(time.RFC3339Nano)
			issue.What += " after " + right
			at = right + "`"
		}
		all = append(all, issue.do("check the locks and sessions of your applications; "+
			"to bring the keys back, `miructl backup restore LOCATION --merge --at %s", at))
	}
	return all
}
