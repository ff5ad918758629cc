package placement

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

// splitRoom lists the filters for disk space and replica slots, which each store of a shard must pass for an
// automatic split. Waiting does not end a refusal by these filters, unlike a refusal by the other split filters
// (S26).
var splitRoom = []check{splitReplicasFilter, splitDiskFilter}

// splitting lists all filters that each store of a shard must pass for an automatic split.
var splitting = []check{splitReplicasFilter, splitDiskFilter, stateFilter, restartFilter, fitToSplit, copyFilter}

// SplitVerdict checks whether all stores of a shard allow an automatic split. If a store fails a filter, it returns
// the first such refusal and true.
func (pc *PlanContext) SplitVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal(splitting, sh)
}

// SplitRoomVerdict returns a refusal and true if a store of the shard lacks the disk space or the replica slots for
// an automatic split.
func (pc *PlanContext) SplitRoomVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal(splitRoom, sh)
}

// SplitReplicasVerdict returns a refusal and true if a store of the shard has too many replicas for an automatic
// split.
func (pc *PlanContext) SplitReplicasVerdict(sh *cluster.ShardInfo) (Verdict, bool) {
	return pc.firstRefusal([]check{splitReplicasFilter}, sh)
}

// SeparationVerdict is an additional check, like SplitVerdict, for a split whose only reason is to separate
// namespaces (S31).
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
		return a.splittable() >= pc.Rules.SplitMaxReplicas || a.Replicas >= pc.replicasBeforeReserve(at)
	},
	func(pc *PlanContext, _ *Question, at int) string {
		a := &pc.Accounts[at]
		if most := pc.replicasBeforeReserve(at); a.Replicas >= most {
			return fmt.Sprintf("it has %s, and splits stop at %d to keep a quarter of its limit for repairs", plural.Of(a.Replicas, "replica"), most)
		}
		return fmt.Sprintf("it has %s, and split.max-replicas is %d", a.DescribeSplittable(), pc.Rules.SplitMaxReplicas)
	},
}

// separationFilter limits the splits that only separate namespaces. It keeps a quarter of split.max-replicas free for
// shards that grow too large later.
var separationFilter = filter{
	"replicas",
	func(pc *PlanContext, _ *Question, at int) bool {
		return pc.Accounts[at].splittable() >= pc.separationLimit()
	},
	func(pc *PlanContext, _ *Question, at int) string {
		return fmt.Sprintf("it has %s, and separations stop at %d to keep a quarter of split.max-replicas for splits by size",
			pc.Accounts[at].DescribeSplittable(), pc.separationLimit())
	},
}

func (pc *PlanContext) separationLimit() int {
	return pc.Rules.SplitMaxReplicas - pc.Rules.SplitMaxReplicas/4
}

// splittable is the number of replicas that count against split.max-replicas. Shards that isolate a namespace do not
// count: their hash ranges are so narrow that they get almost no other keys.
func (a *Account) splittable() int { return a.Replicas - a.Narrow }

// DescribeSplittable names the replicas that count against split.max-replicas.
func (a *Account) DescribeSplittable() string {
	if a.Narrow == 0 {
		return plural.Of(a.Replicas, "replica")
	}
	return fmt.Sprintf("%s besides %d too narrow to split", plural.Of(a.splittable(), "replica"), a.Narrow)
}

// replicasBeforeReserve is three quarters of a store's replica limit.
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

// diskUseInSplit returns the used fraction of a store's disk during a split. It adds the shard's size twice:
// once for the children, and once for the writes and compactions meanwhile.
func (pc *PlanContext) diskUseInSplit(q *Question, at int) float64 {
	return pc.diskUse(q, at) + float64(q.Shard.Bytes)/float64(pc.Stores[at].CapacityBytes)
}

// restartFilter delays a split until the store has run steadily for split.window. During a rolling restart, each
// restart would otherwise abort another attempt.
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

// PutSplit accounts for the copies that a split makes on the stores of a shard.
func (l *Ledger) PutSplit(snap *cluster.Snapshot, sh *cluster.ShardInfo) {
	for i := range sh.Peers {
		if at := snap.Place(sh.Peers[i].Store()); at >= 0 {
			l.Accounts[at].Splits++
			l.Accounts[at].IncomingBytes += float64(sh.Bytes)
		}
	}
}
