package placement

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

// splitRoom lists the two checks that a store has room for an automatic split: enough disk space, and not too many
// replicas. Unlike other obstacles, a lack of room does not pass with time (S26). The scheduler therefore tests it
// separately, and reports it to the administrator.
var splitRoom = []check{splitReplicasFilter, splitDiskFilter}

var splitting = []check{splitReplicasFilter, splitDiskFilter, stateFilter, restartFilter, fitToSplit, copyFilter}

// SplitVerdict returns true if one of the shard's stores prevents an automatic split. The Verdict names the first
// such store and the reason.
func (pc *PlanContext) SplitVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal(splitting, sh)
}

// SplitRoomVerdict checks whether any store of the shard has too little disk space or too many replicas for an
// automatic split. If so, it returns the reason and true.
func (pc *PlanContext) SplitRoomVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal(splitRoom, sh)
}

// IsolationLimit returns the number of replicas above which an isolation gets a warning (R94). It leaves room for the
// automatic splits that split.max-replicas still allows. That room is capped, or a high setting would warn of all
// isolations.
func (pc *PlanContext) IsolationLimit(at int) int {
	most := pc.replicasBeforeReserve(at)
	allowed := max(0, pc.Rules.SplitMaxReplicas-pc.Accounts[at].counted())
	return most - min(allowed, most/4)
}

// FilledByIsolations reports whether only the shards from isolations keep a store from splitting automatically.
func (pc *PlanContext) FilledByIsolations(at int) (Verdict, bool) {
	a, most := &pc.Accounts[at], pc.replicasBeforeReserve(at)
	if a.Replicas < most || a.counted() >= min(most, pc.Rules.SplitMaxReplicas) {
		return Verdict{}, false
	}
	return pc.verdict([]check{splitReplicasFilter}, &Question{}, at), true
}

// SeparationVerdict checks a split whose only purpose is to put namespaces into different shards. The result is true
// if the split is refused, because one of the shard's stores has too many replicas. The Verdict then names that
// store. The limit on replicas is lower than for other splits (S31).
func (pc *PlanContext) SeparationVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal([]check{separationFilter}, sh)
}

// StoreSplitVerdict says whether the store at the given index passes the filters for an automatic split of a shard.
func (pc *PlanContext) StoreSplitVerdict(sh *cluster.ShardInfo, at int) Verdict {
	return pc.verdict(splitting, &Question{Shard: sh}, at)
}

func (pc *PlanContext) firstRefusal(chain []check, sh *cluster.ShardInfo) (Verdict, bool) {
	q := &Question{Shard: sh}
	for i := range sh.Peers {
		if at := pc.Place(sh.Peers[i].Store()); at >= 0 && !pc.passes(chain, q, at) {
			return pc.verdict(chain, q, at), true
		}
	}
	return Verdict{}, false
}

var splitReplicasFilter = filter{
	"replicas",
	func(pc *PlanContext, _ *Question, at int) bool {
		a := &pc.Accounts[at]
		return a.counted() >= pc.Rules.SplitMaxReplicas || a.Replicas >= pc.replicasBeforeReserve(at)
	},
	func(pc *PlanContext, _ *Question, at int) string {
		a := &pc.Accounts[at]
		if most := pc.replicasBeforeReserve(at); a.Replicas >= most {
			return fmt.Sprintf("it has %s, and splits stop at %d to keep a quarter of its limit for repairs", plural.Of(a.Replicas, "replica"), most)
		}
		return fmt.Sprintf("it has %s, and split.max-replicas is %d", a.DescribeCounted(), pc.Rules.SplitMaxReplicas)
	},
}

// separationFilter applies to splits whose only purpose is to put namespaces into different shards. It refuses such a
// split once a store's replica count reaches 75% of split.max-replicas. The rest is reserved for splitting shards
// that grow too large.
var separationFilter = filter{
	"replicas",
	func(pc *PlanContext, _ *Question, at int) bool {
		return pc.Accounts[at].counted() >= pc.separationLimit()
	},
	func(pc *PlanContext, _ *Question, at int) string {
		return fmt.Sprintf("it has %s, and separations stop at %d to keep a quarter of split.max-replicas for splits by size",
			pc.Accounts[at].DescribeCounted(), pc.separationLimit())
	},
}

func (pc *PlanContext) separationLimit() int {
	return pc.Rules.SplitMaxReplicas - pc.Rules.SplitMaxReplicas/4
}

func (a *Account) counted() int { return a.Replicas - a.FromIsolations }

// DescribeCounted returns a phrase such as "12 replicas". It says how many of the store's replicas count towards
// the limit split.max-replicas.
func (a *Account) DescribeCounted() string {
	if a.FromIsolations == 0 {
		return plural.Of(a.Replicas, "replica")
	}
	return fmt.Sprintf("%s besides %d from isolations", plural.Of(a.counted(), "replica"), a.FromIsolations)
}

// replicasBeforeReserve returns three quarters of a store's replica limit. Automatic splits stop at this number, so
// that the last quarter is left for repairs.
func (pc *PlanContext) replicasBeforeReserve(at int) int {
	limit := pc.Rules.StoreReplicas
	if own := pc.Stores[at].MaxReplicas; own > 0 {
		limit = min(limit, own)
	}
	return 3 * limit / 4
}

var splitDiskFilter = filter{
	"disk",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Stores[at].CapacityBytes > 0 && pc.diskUseInSplit(q, at) > pc.Rules.DiskStop
	},
	func(pc *PlanContext, q *Question, at int) string {
		return fmt.Sprintf("its disk of %s would be %.0f %% full with twice the shard's size, the stop is at %.0f %%",
			humanize.IBytes(pc.Stores[at].CapacityBytes), 100*pc.diskUseInSplit(q, at), 100*pc.Rules.DiskStop)
	},
}

// diskUseInSplit predicts what fraction of a store's disk will be in use during a split. diskUse already adds the
// shard's size once, which covers the children. This function adds the size again, for the writes and compactions
// during the split.
func (pc *PlanContext) diskUseInSplit(q *Question, at int) float64 {
	return pc.diskUse(q, at) + float64(q.Shard.Bytes)/float64(pc.Stores[at].CapacityBytes)
}

// restartFilter delays a split until the store has run without interruption for the duration split.window. A restart
// aborts a split, so splits would otherwise fail again and again during a rolling restart.
var restartFilter = filter{
	"steady",
	func(pc *PlanContext, _ *Question, at int) bool { return pc.Stores[at].SteadyFor < pc.Rules.SplitWindow },
	func(pc *PlanContext, _ *Question, at int) string {
		return fmt.Sprintf("it started, reconnected or was unresponsive %v ago, and split.window is %v",
			pc.Stores[at].SteadyFor.Round(time.Second), pc.Rules.SplitWindow)
	},
}

// copyFilter delays a split while the store splits another shard, or sends or receives a replica. Repairs, drains and
// balancing need the same disks, and have priority.
var copyFilter = filter{
	"limit",
	func(pc *PlanContext, _ *Question, at int) bool {
		a := &pc.Accounts[at]
		return a.Splits+a.Incoming+a.Outgoing > 0
	},
	func(pc *PlanContext, _ *Question, at int) string {
		if pc.Accounts[at].Splits > 0 {
			return "it is splitting a shard, and splits one at a time"
		}
		return "it sends or receives a replica, and moves come first"
	},
}

// PutSplit adds a split to the load of each of the shard's stores. Each store needs space for a second copy of the
// shard's data, for the children.
func (l *Ledger) PutSplit(survey *cluster.Survey, sh *cluster.ShardInfo) {
	for i := range sh.Peers {
		if at := survey.Place(sh.Peers[i].Store()); at >= 0 {
			l.Accounts[at].Splits++
			l.Accounts[at].IncomingBytes += float64(sh.Bytes)
		}
	}
}
