package health

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findFreezes reports each user whose scripts hold back the expiry of keys for long. It is only a notice unless other
// clients have waited.
func (c *check) findFreezes() (all []Issue) {
	type freezes struct {
		who        string
		shards     []ident.ShardID
		longest    time.Duration
		heldOthers bool
	}
	var users []*freezes
	byName := map[string]*freezes{}
	for _, sh := range c.shards {
		if sh.Freeze == nil {
			continue
		}
		who := nameFreezer(sh.Freeze)
		f := byName[who]
		if f == nil {
			f = &freezes{who: who}
			byName[who], users = f, append(users, f)
		}
		f.shards = append(f.shards, sh.ID)
		f.longest = max(f.longest, time.Duration(sh.Freeze.AgeMs)*time.Millisecond)
		f.heldOthers = f.heldOthers || sh.Freeze.HeldOthers
	}
	for _, f := range users {
		where := fmt.Sprintf("shard %v", f.shards[0])
		if more := len(f.shards) - 1; more > 0 {
			where += " and " + plural.Of(more, "other shard")
		}
		issue := issuef("a Redis script%s has frozen the expiry of its keys in %s for %s", f.who, where, phrase.Duration(f.longest))
		if f.heldOthers {
			issue = issuef("Redis scripts%s have frozen the expiry of their keys in %s, and other requests have waited for seconds", f.who, where).
				do("shorten those scripts; `miructl top` shows the requests that waited")
		}
		issue.Kind, issue.Shard, issue.Notice = pdpb.FindingFreeze, f.shards[0], !f.heldOthers
		all = append(all, issue)
	}
	return all
}

func nameFreezer(f *pdpb.FreezeReport) (who string) {
	if f.User != "" {
		who = " of user " + phrase.Printable(f.User)
	}
	if f.Namespace != "" {
		who += " in namespace " + phrase.Printable(f.Namespace)
	}
	return who
}
