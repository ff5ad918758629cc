package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Issues returns the placement issues that require action, and notices about splits.
func Issues(in Input) []health.Issue {
	if !in.Survey.Settled {
		return nil
	}
	ps := open(in)
	return slices.Concat(ps.findUnplaceable(), ps.findFewVoters(), findUnisolated(in), ps.findFull(), ps.findUnreached(), ps.findUnsplit(),
		ps.findLargeNamespaces(), ps.findHotNamespaces(), ps.findSharedNamespaces(), ps.findIsolationCosts(), ps.findManyShards(),
		ps.findLeaderWeights())
}

// findUnplaceable reports the shards that need another replica, but have no suitable store for it.
func (ps *pass) findUnplaceable() []health.Issue {
	short := 0
	var first *cluster.ShardInfo
	least := ""
	for i := range ps.Shards {
		// Stop when the allowed search steps (ps.probes) are used up, so that this check cannot block the driver for
		// long. Some shards then remain unchecked, so the message must say "at least".
		if ps.probes < 0 {
			least = "at least "
			break
		}
		sh := &ps.Shards[i]
		if sh.Blocked != "" || sh.Leader == 0 || sh.Joint || ps.busy[i] || !ps.short(i) {
			continue
		}
		short++
		first = cmp.Or(first, sh)
	}
	if short == 0 {
		return nil
	}
	refusals := ps.refusalsOf(first, ps.HostVerdicts(questionFor(first, ps.worstLost(first))))
	return []health.Issue{{
		What: fmt.Sprintf("%s%s fewer live voters than %d, and no store can take another replica of shard %v%s",
			least, plural.Choose(short, "shard has", "shards have"), ps.Rules.Replicas, first.ID, refusals),
		Todo: fmt.Sprintf("add a store, or see `miructl scheduler why shard %v`", first.ID),
	}}
}

// short reports whether a shard needs another voter, but has no suitable store for it. A store that is only
// temporarily unable to take the voter counts as suitable.
func (ps *pass) short(i int) bool {
	sh := &ps.Shards[i]
	lost := ps.worstLost(sh)
	if len(sh.Peers) >= ps.Wanted() && (lost == nil || lost.Learns()) {
		return false // the shard has as many voters as the number of stores allows
	}
	q := questionFor(sh, lost)
	ps.probes -= len(ps.Stores)
	for at := range ps.Stores {
		if ps.willVote(q, at) {
			return false
		}
	}
	return true
}

// willVote reports whether the store at the given index can get a new voter of the shard without an administrator.
func (ps *pass) willVote(q *placement.Question, at int) bool {
	store := &ps.Stores[at]
	// A learner outlives the operation of a former placement driver, and is promoted once it has its snapshot.
	if p := q.Shard.Peer(store.ID); p != nil {
		return p.Learns() && !ps.lost(p) && ps.mayStay(at, q)
	}
	return ps.mayStay(at, q) && slices.Contains([]string{"", "limit", "holds", "link", "steady"}, ps.HostRefusal(q, at))
}

// findFewVoters reports the shards that have fewer voters than wanted, and names the one with the fewest. It needs no
// remedy of its own: repair adds the voters, or another issue says why it cannot.
func (ps *pass) findFewVoters() []health.Issue {
	short, fewest := 0, ps.Wanted()
	var worst ident.ShardID
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		voters, _ := sh.Voters()
		if sh.Leader == 0 || voters >= ps.Wanted() {
			continue
		}
		short++
		if voters < fewest {
			worst, fewest = sh.ID, voters
		}
	}
	if short == 0 {
		return nil
	}
	what := fmt.Sprintf("shard %v runs with only %d of %d voters", worst, fewest, ps.Wanted())
	if short > 1 {
		what += fmt.Sprintf(", and %d shards in all have too few", short)
	}
	return []health.Issue{{What: what, Shard: worst}}
}

// findFull reports stores whose disk use exceeds placement.disk-stop, and says whether their replicas can leave.
func (ps *pass) findFull() []health.Issue {
	var issues []health.Issue
	for at := range ps.Stores {
		s := &ps.Stores[at]
		if !s.Connected() || s.CapacityBytes == 0 {
			continue
		}
		if used := 1 - float64(s.AvailableBytes)/float64(s.CapacityBytes); used > ps.Rules.DiskStop {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("the disk of store %v is %.0f %% full and takes no replica beyond %.0f %%; %s",
					s.ID, 100*used, 100*ps.Rules.DiskStop, ps.reliefOf(at)),
				Todo: "free disk space, or add a store",
			})
		}
	}
	return issues
}

// findUnreached reports a connected store if attempts to move a replica or a leader to it keep timing out.
func (ps *pass) findUnreached() []health.Issue {
	var issues []health.Issue
	for at := range ps.Stores {
		if n := ps.Accounts[at].Misses; n > 1 {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("store %v sends heartbeats, but transfers to it timed out %d times in a row", ps.Stores[at].ID, n),
				Todo: "can the other stores reach it at its address (`miructl store ls`)? `miructl op history` shows what failed",
			})
		}
	}
	return issues
}

// findManyShards reports the cost of more shards than automatic splits would have made for these stores. It counts the
// stores that will remain, including those that are down, so an outage causes no such notice.
func (ps *pass) findManyShards() []health.Issue {
	stores, shards := 0, 0
	for at := range ps.Stores {
		if s := &ps.Stores[at]; s.State != metapb.StoreState_STORE_STATE_REMOVED && !s.Draining && s.Weight > 0 {
			stores++
		}
	}
	for i := range ps.Shards {
		if !ps.FromIsolation(&ps.Shards[i]) {
			shards++
		}
	}
	replicas, most := shards*ps.Rules.Wanted(stores), ps.Rules.SplitMaxReplicas
	if stores == 0 || replicas/stores <= most || shards <= ShardsPerStore*stores {
		return nil
	}
	what := fmt.Sprintf("%d shards are many for %s, where %d would do: each request costs more CPU, because batches are smaller",
		shards, plural.Of(stores, "store"), ShardsPerStore*stores)
	if !ps.Rules.SplitAutoOff {
		what += fmt.Sprintf("; automatic splits stop, because a store has %d replicas on average and split.max-replicas is %d", replicas/stores, most)
	}
	return []health.Issue{{
		Kind: pdpb.NoticeManyShards, Notice: true, What: what,
		Todo: fmt.Sprintf("shards never merge, so use at least %d stores, or accept the cost with `miructl config set split.max-replicas N`", replicas/most+1),
	}}
}
