package health

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
)

// findLosses reports each recovery of the last 24 hours that may have lost writes (R77). Shards with one loss of the
// same cause share an issue, because a disaster hits up to thousands.
func (c *check) findLosses() (all []Issue) {
	var groups [][]cluster.LossFacts
	byCause := map[string]int{}
	for _, sh := range c.in.Losses() {
		if len(sh.Losses) == 1 && !sh.Record.Split.Ended() {
			if i, known := byCause[sh.Losses[0].What]; known {
				groups[i] = append(groups[i], sh)
				continue
			}
			byCause[sh.Losses[0].What] = len(groups)
		}
		groups = append(groups, []cluster.LossFacts{sh})
	}
	for _, group := range groups {
		issue := c.lossOf(group[0])
		if len(group) > 1 {
			issue = c.sharedLoss(group)
		}
		all = append(all, issue.do("check that the last writes of your applications are present"))
	}
	return all
}

func (c *check) lossOf(sh cluster.LossFacts) Issue {
	var texts []string
	for _, l := range sh.Losses {
		age := c.in.Age(int64(l.AtMs))
		texts = append(texts, fmt.Sprintf("%s ago, in generation %d from index %d: %s", phrase.Duration(age), l.Generation, l.BaseIndex, l.What))
	}
	issue := issuef("shard %v was recovered %s", sh.Record.Id, strings.Join(texts, "; and "))
	if sh.Record.Split.Ended() {
		issue.What += "; it has since split into " + phrase.Children(sh.Record.Split)
	}
	return issue
}

// sharedLoss names every shard, with runs such as "1-16", and the times of the first and the last recovery.
func (c *check) sharedLoss(group []cluster.LossFacts) Issue {
	var runs []string
	first, last := group[0].Losses[0].AtMs, group[0].Losses[0].AtMs
	for i, sh := range group {
		first, last = min(first, sh.Losses[0].AtMs), max(last, sh.Losses[0].AtMs)
		if i == 0 || group[i-1].Record.Id+1 != sh.Record.Id {
			runs = append(runs, fmt.Sprint(sh.Record.Id))
			continue
		}
		start, _, _ := strings.Cut(runs[len(runs)-1], "-")
		runs[len(runs)-1] = fmt.Sprint(start, "-", sh.Record.Id)
	}
	age := phrase.Duration(c.in.Age(int64(first)))
	if newest := phrase.Duration(c.in.Age(int64(last))); newest != age {
		age = "between " + newest + " and " + age
	}
	return issuef("shards %s were recovered %s ago: %s", strings.Join(runs, ", "), age, group[0].Losses[0].What)
}
