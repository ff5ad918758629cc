package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

// findLosses reports each recovery that may have lost writes for a day (R77). A shard that has split
// keeps its record, so its losses need not pass to its children.
func (v *View) findLosses(now time.Time) []Issue {
	shards := maps.Clone(v.shards)
	maps.Copy(shards, v.dormant)
	var all []Issue
	for _, sh := range sortShards(shards) {
		var texts []string
		for _, l := range recentLosses(sh.record, now) {
			texts = append(texts, fmt.Sprintf("%s ago, in generation %d from index %d: %s", inWords(ageOf(l, now)), l.Generation, l.BaseIndex, l.What))
		}
		if len(texts) == 0 {
			continue
		}
		issue := issuef("shard %v was recovered %s", sh.id(), strings.Join(texts, "; and "))
		if sh.record.Split.Ended() {
			issue.What += "; it has since split into " + childrenInWords(sh.record.Split)
		}
		all = append(all, issue.do("check that the last writes of your applications are present"))
	}
	return all
}

// recentLosses lists the losses of a shard that are still reported, oldest first.
func recentLosses(record *metapb.Shard, now time.Time) []*metapb.Loss {
	losses := slices.Clone(record.EarlierLosses)
	if f := record.Formation; f.GetLoss() != "" {
		losses = append(losses, &metapb.Loss{Generation: f.Generation, BaseIndex: f.BaseIndex, AtMs: f.AtMs, What: f.Loss})
	}
	return slices.DeleteFunc(losses, func(l *metapb.Loss) bool { return ageOf(l, now) > lossShown })
}

func ageOf(l *metapb.Loss, now time.Time) time.Duration {
	return now.Sub(time.UnixMilli(int64(l.AtMs)))
}

// carriedLosses returns the losses that the record of the next generation keeps. If there are too many,
// the oldest stays, because it says how far back to check.
func carriedLosses(record *metapb.Shard, at level.Level, now time.Time) []*metapb.Loss {
	if at < level.Repair {
		return nil // L12
	}
	losses := recentLosses(record, now)
	if excess := len(losses) - maxEarlierLosses; excess > 0 {
		return slices.Delete(losses, 1, 1+excess)
	}
	return losses
}
