package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// timeoutSum adds up the timeouts of all routers for one cause and store.
type timeoutSum struct {
	count, firstMsAgo uint64
	newest            *pdpb.Timeouts
	routers           []cluster.RouterID
}

// findTimeouts reports the requests that keep timing out. Each router decides when its requests do.
func (c *check) findTimeouts() (all []Issue) {
	sums := map[[2]uint64]*timeoutSum{}
	for _, r := range c.in.Routers() {
		for _, t := range r.Timeouts {
			kind := [2]uint64{uint64(t.Cause), t.Store}
			sum := cmp.Or(sums[kind], &timeoutSum{newest: t})
			sum.count += t.Count
			sum.firstMsAgo = max(sum.firstMsAgo, t.FirstMsAgo)
			sum.routers = append(sum.routers, r.ID)
			if t.LastMsAgo < sum.newest.LastMsAgo {
				sum.newest = t
			}
			sums[kind] = sum
		}
	}
	sorted := slices.SortedFunc(maps.Values(sums), func(a, b *timeoutSum) int {
		return cmp.Or(cmp.Compare(b.count, a.count), cmp.Compare(a.newest.Store, b.newest.Store), cmp.Compare(a.newest.Cause, b.newest.Cause))
	})
	for _, sum := range sorted[:min(len(sorted), maxMembersNamed)] {
		all = append(all, sum.issue())
	}
	return all
}

func (s *timeoutSum) issue() Issue {
	t, routers := s.newest, plural.Of(len(s.routers), "router")
	issue := Issue{Kind: pdpb.FindingRequestsTimeOut, Store: ident.StoreID(t.Store), Shard: ident.ShardID(t.Shard)}
	if len(s.routers) == 1 {
		routers, issue.Router = s.routers[0].String(), s.routers[0].Addr
	}
	ago := func(ms uint64) string { return phrase.Duration(time.Duration(ms) * time.Millisecond) }
	issue.What = fmt.Sprintf("%s of %s timed out within %s, last %s ago in shard %d",
		plural.Of(s.count, "request"), routers, ago(s.firstMsAgo), ago(t.LastMsAgo), t.Shard)
	switch t.Cause {
	case pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_ANSWER:
		issue.What += fmt.Sprintf(": store %d did not answer in time", t.Store)
		issue.Todo = fmt.Sprintf("check the CPU, disk and network of store %d, its followers and the routers; `miructl top` shows the load and the slow requests",
			t.Store)
	case pdpb.TimeoutCause_TIMEOUT_CAUSE_BUSY:
		issue.What += fmt.Sprintf(": store %d was busy", t.Store)
		issue.Todo = "remove the cause that the store names, reduce the load, or add stores"
	case pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_LEADER:
		issue.What += ": no leader was reached"
		issue.Todo = "if all stores run, check their CPU and network, because stalls make them elect leaders again and again"
	default:
		issue.Todo = "the log of a router names the cause"
	}
	if t.Refusal != "" {
		issue.What += " (" + phrase.Printable(t.Refusal) + ")"
	}
	return issue
}
