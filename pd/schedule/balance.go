package schedule

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

const (
	balanceScheduler = "balance"
	notMovable       = "a shard moves for balance only when all its voters are live and caught up, and it has no operation"
)

// planBalance first moves replicas off full disks. It then moves replicas from the most loaded stores to the least
// loaded stores. A store's load is relative to its weight, which by default follows the size of its disk.
//
// Replicas do not move back and forth. Take two stores of equal weight, and a replica with load L. It moves only if
// the source has at least 1.5 L more than the target. Afterwards the target has at most 0.5 L more than the source,
// which is too little for a move back. Balancing converges, because every move lowers the sum of the stores' squared
// loads. The margin of [placement.PlanContext.HasRoom] keeps a replica from returning to a disk that was full.
func planBalance(ps *pass) {
	targets := ps.byLoad()
	if len(targets) == 0 {
		return
	}
	ps.relieveFull(targets)
	ps.evenLoads(targets)
	ps.scatterChildren(targets)
}

// evenLoads moves replicas from the most loaded stores to the targets, which must be sorted by load, and stay so.
func (ps *pass) evenLoads(targets []int) {
	heaviest := 0.0
	for at := range ps.Stores {
		heaviest = max(heaviest, ps.ReplicaWeight(at))
	}
	spent := make([]bool, len(ps.Stores))
	for !ps.full(false) && ps.probes >= 0 {
		source := ps.mostLoaded(spent)
		if source < 0 || ps.mostOver(source, targets[0], heaviest) < ps.LeastBurden() {
			return // Stop if even the largest difference in load between two stores is too small to justify a move.
		}
		spent[source] = !ps.moveReplicaOff(source, targets, heaviest)
		ps.sortByLoad(targets)
	}
}

// mostLoaded returns the index of the most loaded connected store, or -1. It skips the stores marked in "spent", from
// which no more replicas can move.
func (ps *pass) mostLoaded(spent []bool) int {
	most := -1
	for at := range ps.Stores {
		if ps.Stores[at].Connected() && !spent[at] && (most < 0 || ps.Load(at) > ps.Load(most)) {
			most = at
		}
	}
	return most
}

// byLoad returns the indexes of the stores that may receive replicas, the least loaded first.
func (ps *pass) byLoad() []int {
	var all []int
	for at := range ps.Stores {
		if receives(&ps.Stores[at]) {
			all = append(all, at)
		}
	}
	slices.SortStableFunc(all, func(a, b int) int { return cmp.Compare(ps.Load(a), ps.Load(b)) })
	return all
}

// sortByLoad sorts stores by load. It uses an insertion sort, because usually only two stores are out of order.
func (ps *pass) sortByLoad(stores []int) {
	for i := 1; i < len(stores); i++ {
		at, load := stores[i], ps.Load(stores[i])
		j := i
		for ; j > 0 && ps.Load(stores[j-1]) > load; j-- {
			stores[j] = stores[j-1]
		}
		stores[j] = at
	}
}

// moveReplicaOff plans to move one replica from a store to the first suitable target, and reports whether it did. The
// targets must be sorted by load, the lowest first.
func (ps *pass) moveReplicaOff(from int, targets []int, heaviest float64) bool {
	for _, to := range targets {
		if ps.mostOver(from, to, heaviest) < ps.LeastBurden() {
			// The difference in load is too small to move even an empty replica. Stop, because the remaining targets
			// have even more load.
			return false
		}
		if ps.keptApart(from, to) {
			continue
		}
		limit := ps.mostToMove(from, to)
		if limit < ps.LeastBurden() || !ps.MayBalance(from, to, 0) {
			if !ps.probe() {
				return false
			}
			continue // not even an empty replica can move between these two stores
		}
		if i := ps.pick(from, to, limit); i >= 0 {
			return ps.move(i, from, to, fmt.Sprintf("store %v carries %s, and store %v carries %s",
				ps.Stores[from].ID, ps.carried(from), ps.Stores[to].ID, ps.carried(to)))
		}
		if ps.probes < 0 {
			return false
		}
	}
	return false
}

// mostToMove returns the most load that one move should take from the first store to the second. A heavier replica
// would leave the second store too far above the first.
func (ps *pass) mostToMove(from, to int) float64 {
	if ps.ReplicaWeight(from) <= 0 {
		return math.Inf(1)
	}
	if ps.awaitsDeletion(from, to) {
		return 0
	}
	return ps.gap(from, to) / (gapShare * (1/ps.ReplicaWeight(from) + 1/ps.ReplicaWeight(to)))
}

// mostOver returns an upper bound on the load of a replica that is worth moving between two stores. It uses the
// cluster's highest store weight, "heaviest", instead of their real weights. So the bound also holds for all pairs of
// stores whose loads are closer. If even an empty replica exceeds it, the search can skip all those pairs.
func (ps *pass) mostOver(from, to int, heaviest float64) float64 {
	return ps.gap(from, to) * heaviest / (2 * gapShare)
}

func (ps *pass) gap(from, to int) float64 {
	return ps.Load(from) - ps.Load(to)
}

// pick chooses a replica to move between two stores, and returns the index of its shard, or -1.
//
// It also returns -1 while a move that is far better for the stores' partners only waits for its sender. The oldest
// stores of a growing cluster are the busiest senders, and would otherwise keep the shards that only they have.
func (ps *pass) pick(from, to int, limit float64) int {
	held, _ := ps.shardsOf()
	want := ps.targetBytes(from, to)
	var best, waiting *candidate
	for _, i := range held[from] {
		if !ps.probe() {
			break
		}
		sh := &ps.Shards[i]
		if ps.Burden(sh) > limit || !ps.movable(int(i)) {
			continue
		}
		rival := &best
		if !ps.canSend(sh) {
			rival = &waiting
		}
		if c := ps.candidate(int(i), from, to, want); c.beats(*rival) && ps.MayBalance(from, to, sh.Bytes) && ps.mayReplace(sh, from, to) {
			*rival = new(c)
		}
	}
	if best == nil {
		return -1
	}
	// There is no need to wait while so many moves remain that the better one will get its turn.
	remaining := limit / ps.Burden(&ps.Shards[best.shard])
	if waiting != nil && waiting.beats(best) && float64(best.overlap-waiting.overlap-ps.evenOverlap(from)) > remaining {
		return -1
	}
	return best.shard
}

// evenOverlap is how many shards a store with the right number of partners has in common with each, rounded up.
func (ps *pass) evenOverlap(at int) int {
	return (ps.Wanted()-1)*ps.Accounts[at].Replicas/placement.TargetPartners + 1
}

// candidate is a replica that could move between two stores.
type candidate struct {
	shard int
	// off is how far its size is from the wanted one, and roughlyOff the same in steps of sameSize.
	off, roughlyOff float64
	// overlap is how the move would change [placement.PlanContext.Overlap].
	overlap int
	leads   bool
}

// candidate describes the move of shard i. A leader that was placed near its routers is the last choice.
func (ps *pass) candidate(i, from, to int, want float64) candidate {
	sh := &ps.Shards[i]
	c := candidate{shard: i, off: math.Abs(float64(sh.Bytes) - want), leads: sh.Leader.Store() == ps.Stores[from].ID}
	if ps.holdsLeaderOn(sh, from) {
		c.off = math.Inf(1)
	}
	c.roughlyOff = math.Floor(c.off / (sameSize * ps.LeastBurden()))
	var buffer [8]ident.StoreID
	q := placement.Question{Shard: sh, Staying: otherVoters(sh, ps.Stores[from].ID, buffer[:0])}
	c.overlap = ps.Overlap(&q, to) - ps.Overlap(&q, from)
	return c
}

// beats prefers a replica of about the wanted size, then the best one for the stores' partners, then the nearest size,
// and then a follower. Any candidate beats nil.
func (c candidate) beats(other *candidate) bool {
	if other == nil {
		return true
	}
	order := cmp.Or(cmp.Compare(c.roughlyOff, other.roughlyOff), cmp.Compare(c.overlap, other.overlap), cmp.Compare(c.off, other.off))
	return order < 0 || (order == 0 && other.leads && !c.leads)
}

// holdsLeaderOn reports whether the store leads the shard, and is near the shard's routers.
func (ps *pass) holdsLeaderOn(sh *cluster.ShardInfo, at int) bool {
	return sh.Leader.Store() == ps.Stores[at].ID && ps.locality.holdsLeader(sh, ps.At)
}

// targetBytes returns the ideal size of a replica to move between two stores. Replicas of that size even out the
// bytes and the replica counts together. For example, suppose that the source has 6 GiB more data and 3 more replicas
// than the target. The ideal size is then 2 GiB.
func (ps *pass) targetBytes(from, to int) float64 {
	wf, wt := ps.ReplicaWeight(from), ps.ReplicaWeight(to)
	if wf <= 0 {
		return 0
	}
	a, b := &ps.Accounts[from], &ps.Accounts[to]
	bytes, replicas := a.Bytes/wf-b.Bytes/wt, float64(a.Replicas)/wf-float64(b.Replicas)/wt
	if replicas <= 0 {
		return math.MaxFloat64
	}
	return max(0, bytes/replicas)
}

// mayReplace reports whether the second store may take the place of the first in a shard. It must pass the filters,
// and isolate the shard's replicas at least as well.
func (ps *pass) mayReplace(sh *cluster.ShardInfo, from, to int) bool {
	var buffer [8]ident.StoreID
	q := placement.Question{Shard: sh, Staying: otherVoters(sh, ps.Stores[from].ID, buffer[:0])}
	return ps.Admits(&q, to) && ps.Proximity(to, q.Staying) <= ps.Proximity(from, q.Staying)
}

// replaceVerdicts gives the answer of [pass.mayReplace] for each store, with its reason.
func (ps *pass) replaceVerdicts(sh *cluster.ShardInfo, from int) []placement.Verdict {
	all := ps.HostVerdicts(&placement.Question{Shard: sh, Staying: otherVoters(sh, ps.Stores[from].ID, nil)})
	for i := range all {
		if v := &all[i]; v.Filter == "" && !ps.mayReplace(sh, from, ps.Place(v.Store)) {
			v.Filter, v.Why = "isolation", "it would leave the replicas in fewer failure domains"
		}
	}
	return all
}

// moveAnywhere plans to move the replica of shard i off a store of weight 0, for which loads and margins do not count.
func (ps *pass) moveAnywhere(i, from int, targets []int) {
	sh := &ps.Shards[i]
	if !ps.movable(i) {
		ps.say(notMovable)
		return
	}
	ps.probes -= len(targets) / hostProbes
	for _, to := range targets {
		if ps.mayReplace(sh, from, to) {
			ps.move(i, from, to, "the store has the weight 0")
			return
		}
	}
	ps.say("no store can take the place of store %v", ps.Stores[from].ID)
	ps.show(func() []placement.Verdict { return ps.replaceVerdicts(sh, from) })
}

// canSend reports whether the leader's store may send another snapshot.
func (ps *pass) canSend(sh *cluster.ShardInfo) bool {
	at := ps.Place(sh.Leader.Store())
	return at >= 0 && ps.Accounts[at].Outgoing < max(1, ps.Rules.StoreOutgoing/2)
}

func (ps *pass) move(i, from, to int, why string) bool {
	sh := &ps.Shards[i]
	leaver, on := ps.Stores[from].ID, ps.Stores[to].ID
	layout := ps.leaderAway(sh, operation.Of(sh).Without(leaver).With(on), leaver)
	return ps.add(i, layout, false, "%s", why)
}

// carried describes a store's replicas, and its weight unless that is the usual one.
func (ps *pass) carried(at int) string {
	a, store := &ps.Accounts[at], &ps.Stores[at]
	text := plural.Of(a.Replicas, "replica") + " of " + humanize.IBytes(uint64(max(0, a.Bytes)))
	switch weight := ps.ReplicaWeight(at); {
	case store.HasWeight:
		return fmt.Sprintf("%s (weight %v, set by an administrator)", text, weight)
	case weight != 1:
		return fmt.Sprintf("%s (weight %.3g, for a disk of %s)", text, weight, humanize.IBytes(store.CapacityBytes))
	}
	return text
}

func explainBalance(ps *pass, sh *cluster.ShardInfo) {
	i := ps.Index(sh.ID)
	if !ps.movable(i) {
		ps.say(notMovable)
		return
	}
	ps.explainShrinkage()
	targets := ps.byLoad()
	for j := range sh.Peers {
		from := ps.Place(sh.Peers[j].Store())
		if from < 0 {
			continue
		}
		ps.say("off store %v, which carries %s", sh.Peers[j].Store(), ps.carried(from))
		ps.show(func() []placement.Verdict { return ps.replaceVerdicts(sh, from) })
		for _, to := range targets {
			if ps.mayReplace(sh, from, to) {
				ps.sayGap(sh, from, to)
				break
			}
		}
	}
}

func (ps *pass) sayGap(sh *cluster.ShardInfo, from, to int) {
	if ps.Burden(sh) > ps.mostToMove(from, to) {
		ps.say("store %v, the best one, carries %s: too close to store %v for a move to improve the balance",
			ps.Stores[to].ID, ps.carried(to), ps.Stores[from].ID)
		return
	}
	if !ps.MayBalance(from, to, sh.Bytes) {
		ps.say("store %v, the best one, has %s: too little for a move that only improves the balance", ps.Stores[to].ID, ps.freeSpace(to))
		return
	}
	ps.say("it could go to store %v, which carries %s", ps.Stores[to].ID, ps.carried(to))
}

func explainBalanceOf(ps *pass, at int) {
	ps.say("it carries %s", ps.carried(at))
	if ps.IsFull(at) {
		ps.say("it has only %s: %s", ps.freeSpace(at), ps.reliefOf(at))
		return
	}
	ps.explainShrinkage()
	for _, to := range ps.byLoad() {
		if to == at || ps.mostToMove(at, to) < ps.LeastBurden() {
			continue
		}
		if i := ps.pick(at, to, ps.mostToMove(at, to)); i >= 0 {
			ps.say("it can give shard %v to store %v", ps.Shards[i].ID, ps.Stores[to].ID)
			return
		}
	}
	ps.say("no eligible store has a load low enough, and the disk space, to take one of its replicas")
	empty := &placement.Question{Shard: &cluster.ShardInfo{}}
	ps.say("as a target of moves:")
	ps.show(func() []placement.Verdict { return []placement.Verdict{ps.HostVerdict(empty, at)} })
}
