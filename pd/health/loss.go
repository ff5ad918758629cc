package health

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/pd/phrase"
)

// findLosses reports each recovery of the last 24 hours that may have lost writes (R77).
func (c *check) findLosses() (all []Issue) {
	for _, sh := range c.in.Losses() {
		var texts []string
		for _, l := range sh.Losses {
			age := c.in.Age(int64(l.AtMs))
			texts = append(texts, fmt.Sprintf("%s ago, in generation %d from index %d: %s", phrase.Duration(age), l.Generation, l.BaseIndex, l.What))
		}
		issue := issuef("shard %v was recovered %s", sh.Record.Id, strings.Join(texts, "; and "))
		if sh.Record.Split.Ended() {
			issue.What += "; it has since split into " + phrase.Children(sh.Record.Split)
		}
		all = append(all, issue.do("check that the last writes of your applications are present"))
	}
	return all
}
