package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// noticeRefusals reports the commands that routers keep refusing at a limit that Redis lacks. Any client can cause
// these, so they are notices: an issue would let it hold up an upgrade that waits for a healthy cluster.
func (c *check) noticeRefusals() (all []Issue) {
	repeated := eachNamespaceFirst(c.sumRepeatedRefusals())
	for _, r := range repeated[:min(len(repeated), maxRefusalsNamed)] {
		where := "the root"
		if r.Namespace != "" {
			where = "namespace " + phrase.Printable(r.Namespace)
		}
		bounds, remedy := redislimit.Limit(r.Limit).Explain()
		if redislimit.Limit(r.Limit) == redislimit.Level {
			remedy = c.remedyForLevel(remedy)
		}
		all = append(all, issuef("in %s, %s was refused %d times at the limit on %s, last %s ago",
			where, phrase.Printable(r.Command), r.Count, bounds, phrase.Duration(time.Duration(r.LastMsAgo)*time.Millisecond)).
			do("%s; the log of a router has the whole error", remedy))
	}
	if more := len(repeated) - maxRefusalsNamed; more > 0 {
		all = append(all, issuef("and %s refused at limits", plural.Of(more, "more command")))
	}
	for i := range all {
		all[i].Kind, all[i].Notice = pdpb.NoticeLimitRefusals, true
	}
	return all
}

// remedyForLevel adapts the usual remedy for a refusal that waits for a feature level to the cluster's state (L16).
func (c *check) remedyForLevel(raise string) string {
	switch reached, blockers := c.in.Level(); {
	case reached >= level.Newest:
		return fmt.Sprintf("the cluster has reached level %d; if the refusals go on, `miructl cluster level` shows what is behind", reached)
	case len(blockers) == 0:
		return raise + ", which nothing blocks, and which cannot be undone"
	case len(blockers) == 1:
		return fmt.Sprintf("%s: %s; then %s", blockers[0].What, blockers[0].Todo, raise)
	default:
		return fmt.Sprintf("%s: %s; `miructl cluster level` lists all %d processes that block the raise; then %s",
			blockers[0].What, blockers[0].Todo, len(blockers), raise)
	}
}

// eachNamespaceFirst moves the first entry of each namespace to the front, so that one cannot crowd out the others.
func eachNamespaceFirst(all []*pdpb.LimitRefusals) []*pdpb.LimitRefusals {
	var first, further []*pdpb.LimitRefusals
	seen := map[string]bool{}
	for _, r := range all {
		if seen[r.Namespace] {
			further = append(further, r)
		} else {
			first = append(first, r)
		}
		seen[r.Namespace] = true
	}
	return append(first, further...)
}

// sumRepeatedRefusals adds up the counts of all routers, and returns the highest first.
func (c *check) sumRepeatedRefusals() []*pdpb.LimitRefusals {
	sums := map[[3]string]*pdpb.LimitRefusals{}
	for _, router := range c.in.Routers() {
		for _, r := range router.LimitRefusals {
			kind := [3]string{r.Namespace, r.Command, r.Limit}
			sum := cmp.Or(sums[kind], &pdpb.LimitRefusals{Namespace: r.Namespace, Command: r.Command, Limit: r.Limit, LastMsAgo: r.LastMsAgo})
			sum.Count += r.Count
			sum.LastMsAgo = min(sum.LastMsAgo, r.LastMsAgo)
			sums[kind] = sum
		}
	}
	all := slices.SortedFunc(maps.Values(sums), func(a, b *pdpb.LimitRefusals) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Command, b.Command), cmp.Compare(a.Limit, b.Limit))
	})
	return slices.DeleteFunc(all, func(r *pdpb.LimitRefusals) bool { return r.Count < repeatedRefusals })
}
