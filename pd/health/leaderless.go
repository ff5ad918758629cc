package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	forcedRecoveryRunbook = "docs/operations/disasters.md#force-the-recovery-of-a-shard"
	forAllShards          = " (--all in place of the number covers all shards)"
)

// findLeaderless reports shards without a leader, grouped by cause.
func (c *check) findLeaderless() []Issue {
	type outage struct {
		first   ident.ShardID
		shards  int
		longest time.Duration
		todo    string
	}
	outages := map[string]*outage{}
	var causes []string
	for _, sh := range c.shards {
		if !isLeaderless(sh) {
			continue
		}
		why, todo := whyLeaderless(c.in, sh)
		o := outages[why]
		if o == nil {
			o = &outage{first: sh.ID, todo: todo}
			outages[why] = o
			causes = append(causes, why)
		}
		o.shards++
		o.longest = max(o.longest, sh.SinceLed)
	}
	var all []Issue
	for _, why := range causes {
		o := outages[why]
		who := fmt.Sprintf("shard %v has", o.first)
		if o.shards > 1 {
			who = fmt.Sprintf("%d shards, such as shard %v, have", o.shards, o.first)
		}
		all = append(all, Issue{What: fmt.Sprintf("%s no leader for %s: %s", who, phrase.Duration(o.longest), why), Todo: o.todo, Outage: true})
	}
	return all
}

// ExplainOutages sets ShardStatus.Outage for each shard that has no leader. The text gives the cause and the remedy.
// Both arguments must have been taken from one cluster.View, with no change in between.
func ExplainOutages(in cluster.Inspector, statuses []*pdpb.ShardStatus) {
	for _, status := range statuses {
		if !status.Shard.Serves() {
			continue
		}
		if sh := in.Shard(ident.ShardID(status.Shard.Id)); isLeaderless(sh) {
			why, todo := whyLeaderless(in, sh)
			status.Outage = strings.TrimSuffix(why+"; "+todo, "; ")
		}
	}
}

// isLeaderless reports whether a shard has had no leader for longer than reportAfter. It returns false if the driver
// was just elected and has not heard from the shard's stores yet.
func isLeaderless(sh cluster.ShardFacts) bool {
	return sh.Record.Generation > 0 && sh.Leader == 0 && !sh.Followed && sh.SinceLed > reportAfter && !sh.AwaitsReports
}

func whyLeaderless(in cluster.Inspector, sh cluster.ShardFacts) (why, todo string) {
	switch outage := in.Outage(sh.ID); {
	case outage.Stateless && sh.Record.GetSeal().GetRecovery() == nil:
		return whyStateless(sh, outage)
	case outage.Recovery != nil:
		return whyRecovering(in, sh.ID, outage.Recovery)
	default:
		return whyNoElection(in, sh.ID, outage)
	}
}

// whyStateless explains the outage of a shard that a split has created, but whose data is on no reachable store.
func whyStateless(sh cluster.ShardFacts, outage cluster.OutageFacts) (why, todo string) {
	why = fmt.Sprintf("it comes from a split of shard %d, and no store that answers has its state", sh.Record.Parent)
	if outage.CopiesParent {
		return why + "; it is being copied from that shard", ""
	}
	return why, startOrForce("its other stores", sh.ID)
}

func whyRecovering(in cluster.Inspector, shard ident.ShardID, r *cluster.RecoveryFacts) (why, todo string) {
	next := r.Obstacle
	if r.Next != nil {
		next = fmt.Sprintf("generation %d is about to begin", r.Next.Generation)
	}
	why = fmt.Sprintf("it has lost its majority, and is being recovered; %d of %d stores have stopped and reported their state; %s",
		r.Sealed, r.Sealed+len(r.Missing), next)
	awaited := slices.DeleteFunc(slices.Clone(r.Missing), func(id ident.StoreID) bool { return in.Store(id).Removed() })
	away := slices.DeleteFunc(slices.Clone(awaited), func(id ident.StoreID) bool { return in.Store(id).Connected })
	slices.Sort(away)
	switch {
	case r.Automatic || r.Next != nil:
	case len(away) > 0:
		todo = startOrForce(phrase.Stores(away), shard)
	case len(awaited) == 0:
		todo = fmt.Sprintf("miructl shard recover %v shows the options%s", shard, forAllShards)
	}
	return why, todo
}

// whyNoElection explains why a shard cannot elect a leader, and what to do. It names the stores that are unavailable
// or have lost their Raft log. If there are none, it names a broken network link, if any.
func whyNoElection(in cluster.Inspector, shard ident.ShardID, outage cluster.OutageFacts) (why, todo string) {
	away := map[metapb.StoreState][]ident.StoreID{}
	var start []ident.StoreID
	// Shards that miss the same stores get the same text, and so share an issue.
	byStore := func(a, b *metapb.Peer) int { return cmp.Compare(a.Store, b.Store) }
	for _, p := range slices.SortedFunc(slices.Values(outage.Members), byStore) {
		if s := in.Store(ident.StoreID(p.Store)); s.Record != nil && !s.Connected {
			away[s.State] = append(away[s.State], s.ID)
			if !s.Removed() {
				start = append(start, s.ID)
			}
		}
	}
	var causes []string
	for _, state := range slices.Sorted(maps.Keys(away)) {
		causes = append(causes, phrase.Stores(away[state])+" "+stateWord(state))
	}
	if len(outage.WithoutLog) > 0 {
		causes = append(causes, phrase.Stores(outage.WithoutLog)+" lost the Raft log of it")
	}
	switch {
	case len(causes) == 0 && outage.BrokenLink != nil:
		return outage.BrokenLink.String(), "repair the links between its stores"
	case len(causes) == 0:
		return "all its stores are connected", "look at their logs"
	case len(away[metapb.StoreState_STORE_STATE_DOWN]) > 0:
		todo = startOrForce(phrase.Stores(start), shard)
	case len(start) > 0:
		todo = "start " + phrase.Stores(start) + " again; if that is impossible, see " + forcedRecoveryRunbook
	// If all missing stores have been removed from the cluster, none can be restarted, so suggest a forced recovery.
	// They may have been removed by the forced recovery of another shard.
	case len(away) > 0:
		todo = fmt.Sprintf("miructl shard recover %v shows the options%s", shard, forAllShards)
	}
	return strings.Join(causes, ", "), todo
}

// startOrForce is the remedy for a shard that waits for stores which may never return.
func startOrForce(stores string, shard ident.ShardID) string {
	return fmt.Sprintf("start %s again; if that is impossible, miructl shard recover %v shows what a forced recovery would lose%s", stores, shard, forAllShards)
}

// findOrphans reports shards whose leader has only recently become unknown (R77). That happens when the leader's
// store disconnects, or has not yet reported to a newly elected driver. Planned leader transfers are not reported.
//
// After a few seconds without a leader, a shard is reported by findLeaderless instead.
func (c *check) findOrphans() []Issue {
	n := 0
	for _, sh := range c.shards {
		unknown := sh.Orphaned || (sh.Record.Generation > 0 && sh.AwaitsReports && !c.hasConfirmedLeader(sh))
		if unknown && !sh.Followed && !isLeaderless(sh) {
			n++
		}
	}
	if n == 0 {
		return nil
	}
	return []Issue{{What: plural.Choose(n, "shard has", "shards have") + " no known leader", Outage: true}}
}

// hasConfirmedLeader reports whether the shard has a leader and a majority of its voters are running. The leader's
// word alone is not enough for a new driver: the followers may have died with the former driver, and their leader needs
// two election timeouts to notice that.
func (c *check) hasConfirmedLeader(sh cluster.ShardFacts) bool {
	voters, running := c.in.Voters(sh.ID), 0
	for _, voter := range voters {
		if voter.Runs {
			running++
		}
	}
	return sh.Leader != 0 && 2*running > len(voters)
}
