package health

import (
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

// findStuckTransactions reports the shards on which a transaction has held locks for too long. It groups them by the
// transaction's home, which is the shard that decides whether the transaction commits.
func (c *check) findStuckTransactions() []Issue {
	locked, longest := map[ident.ShardID][]ident.ShardID{}, map[ident.ShardID]time.Duration{}
	for _, sh := range c.shards {
		if sh.TxnAge >= stuckAfter {
			locked[sh.TxnHome] = append(locked[sh.TxnHome], sh.ID)
			longest[sh.TxnHome] = max(longest[sh.TxnHome], sh.TxnAge)
		}
	}
	var all []Issue
	for _, home := range slices.Sorted(maps.Keys(locked)) {
		where := fmt.Sprintf("shard %v", locked[home][0])
		if more := len(locked[home]) - 1; more > 0 {
			where += " and " + plural.Of(more, "other shard")
		}
		issue := whyStuck(c.in, c.in.Shard(home))
		issue.What = fmt.Sprintf("a transaction has locked keys of %s for %s: %s", where, phrase.Duration(longest[home]), issue.What)
		issue.Kind, issue.Shard, issue.Outage = pdpb.FindingTxnStuck, home, true
		all = append(all, issue)
	}
	return all
}

// ExplainStuck sets ShardTransactions.Stuck for each shard whose oldest transaction has been open for too long. The
// text gives the cause and the remedy. Both arguments must have been taken from one cluster.View, with no change in
// between.
func ExplainStuck(in cluster.Inspector, rows []*pdpb.ShardTransactions) {
	for _, row := range rows {
		if sh := in.Shard(ident.ShardID(row.Shard)); sh.TxnAge >= stuckAfter {
			row.Stuck = whyStuck(in, in.Shard(sh.TxnHome)).String()
		}
	}
}

// whyStuck explains why a transaction is stuck, and what to do.
func whyStuck(in cluster.Inspector, home cluster.ShardFacts) Issue {
	if home.Leader == 0 {
		why, todo := whyLeaderless(in, home)
		if todo == "" {
			todo = fmt.Sprintf("if no leader is elected, `miructl shard recover %v` shows the options", home.ID)
		}
		return issuef("shard %v decides it, and has no leader: %s", home.ID, why).do("%s", todo)
	}
	for _, p := range in.Store(home.Leader).Stats.GetProblems() {
		if slices.Contains([]string{pdpb.ProblemLogFull, pdpb.ProblemLogError, pdpb.ProblemWritesStalled, pdpb.ProblemFailed}, p.Kind) {
			return issuef("shard %v decides it, and its leader, store %v, cannot write: %s", home.ID, home.Leader, p.What).do("%s", p.Todo)
		}
	}
	if !in.HasRouter() {
		return issuef("only routers end transactions, and none is attached").do("start a router")
	}
	return issuef("shard %v decides it and has a leader, store %v, but no router has ended it", home.ID, home.Leader).
		do("check that the routers reach the leaders of both shards, and look at the routers' logs")
}
