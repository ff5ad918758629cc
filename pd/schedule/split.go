package schedule

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/shard/partition"
)

// SplitScheduler is the name of the scheduler that splits shards.
const SplitScheduler = "split"

// Split is the decision to split a shard.
type Split struct {
	Shard ident.ShardID
	Why   string
	// Cut is where the shard's hash range is split. Hashes up to and including Cut go to the first new shard, and the
	// rest to the second. Zero means the middle of the range.
	Cut partition.Hash
}

// Splits returns the automatic splits to begin now. Call it only after starting the operations that Pass has planned,
// because all other schedulers have priority over splits.
func Splits(in Input) []Split {
	if !in.Survey.Settled || in.Rules.SplitAutoOff || (in.Paused != nil && in.Paused(SplitScheduler)) {
		return nil
	}
	sp := newSplitter(open(in))
	if sp.clusterObstacle() != "" {
		return nil
	}
	var splits []Split
	for _, sh := range sp.candidates() {
		// Check that the shard still needs to split. The splits that this loop has already planned may give the
		// cluster enough shards.
		reason, due := sp.reason(sh)
		if !due || sp.obstacle(sh, reason) != "" {
			continue
		}
		if sp.probes < 0 {
			break
		}
		// The call of maySplit below looks at every shard. Charge that work to sp.probes.
		sp.probes -= len(sp.Shards)
		if sp.maySplit(sh.ID) != nil {
			continue
		}
		sp.PutSplit(sp.Survey, sh)
		sp.shards++
		splits = append(splits, Split{sh.ID, reason.text, reason.cut})
	}
	return splits
}

// DueSplits lists the shards that will be split once temporary obstacles have passed. It does
// not foresee the splits of their children.
func DueSplits(in Input) []Split {
	sp := newSplitter(open(in))
	if in.Rules.SplitAutoOff || sp.scanObstacle() != "" {
		return nil
	}
	var splits []Split
	for _, sh := range sp.candidates() {
		reason, due := sp.reason(sh)
		if _, full := sp.roomVerdict(sh, reason); !due || full {
			continue
		}
		var added cluster.ShardInfo
		added.Split.Range = partition.Range{First: cluster.Middle(sh.Split.Range) + 1, Last: sh.Split.Range.Last}
		for i := range sh.Peers {
			sp.PutReplica(sp.Survey, sh.Peers[i].Store(), &added, 1)
		}
		sp.shards++
		splits = append(splits, Split{sh.ID, reason.text, reason.cut})
	}
	return splits
}

// splitter decides on automatic splits (S25, S26).
//
// More shards on the same stores cost more CPU per request, and shards never merge. A shard therefore splits only for
// one of these reasons:
//
//   - to put large or busy namespaces into different shards;
//   - to have enough shards for balancing the stores;
//   - to stay small enough to move.
//
// The methods clusterObstacle and obstacle check whether the split must wait.
//
// Shards cannot keep splitting for ever, because each split separates two namespaces or halves a hash range. A split
// cannot undo the work of another scheduler, because the children stay on the stores of their parent.
type splitter struct {
	*pass
	// The field "shards" is how many shards the cluster will have after the running splits. It leaves out those from
	// isolations, whose cuts do not divide the keys evenly. The field "target" is how many shards are needed to balance
	// the stores.
	shards, target int
	// widest is the size of the largest hash range that any shard has.
	widest uint64
	// leastDensity is the lowest density of any shard. A shard's density is its bytes divided by the size of its hash
	// range.
	leastDensity float64
}

func newSplitter(ps *pass) *splitter {
	sp := &splitter{pass: ps, target: ShardsPerStore * ps.Hosts(), leastDensity: math.Inf(1)}
	for i := range ps.Shards {
		split := &ps.Shards[i].Split
		if cluster.TooNarrow(split.Range) {
			continue
		}
		if !ps.FromIsolation(&ps.Shards[i]) {
			sp.shards++
		}
		if split.Running {
			sp.shards++
		}
		hashes := cluster.Width(split.Range)
		sp.widest = max(sp.widest, hashes)
		sp.leastDensity = min(sp.leastDensity, float64(ps.Shards[i].Bytes)/float64(hashes))
	}
	return sp
}

// candidates lists the shards that have a reason to split, the largest first.
func (sp *splitter) candidates() []*cluster.ShardInfo {
	var all []*cluster.ShardInfo
	for i := range sp.Shards {
		sh := &sp.Shards[i]
		if _, due := sp.reason(sh); due && !sh.Split.Running {
			all = append(all, sh)
		}
	}
	slices.SortStableFunc(all, func(a, b *cluster.ShardInfo) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return all
}

type splitReason struct {
	text   string
	bySize bool
	// cut is where to split the shard's hash range. Zero means the middle of the range.
	cut           partition.Hash
	onlySeparates bool
}

func (sp *splitter) reason(sh *cluster.ShardInfo) (_ splitReason, due bool) {
	if reason, due := sp.separation(sh); due {
		reason.onlySeparates = !sp.spreads(sh) && (!sp.oversized(sh) || !sp.splitHelps(sh))
		return reason, true
	}
	switch {
	case sp.spreads(sh):
		load := "has " + humanize.IBytes(sh.Bytes)
		if sh.Bytes < sp.Rules.SplitSpreadBytes {
			load = fmt.Sprintf("serves %.0f request units/s", sh.Heat)
		}
		return splitReason{text: fmt.Sprintf("to spread: %s, and it %s", sp.counts(), load)}, true
	case sp.oversized(sh) && sp.splitHelps(sh):
		text := fmt.Sprintf("by size: it has %s, and split.bytes is %s", humanize.IBytes(sh.Bytes), humanize.IBytes(sp.Rules.SplitBytes))
		return splitReason{text: text, bySize: true, cut: sp.cutBySize(sh)}, true
	}
	return splitReason{}, false
}

// roomVerdict returns true if the shard cannot split because one of its stores has too little disk space or too many
// replicas.
func (sp *splitter) roomVerdict(sh *cluster.ShardInfo, reason splitReason) (placement.Verdict, bool) {
	if v, full := sp.SplitRoomVerdict(sh); full || !reason.onlySeparates {
		return v, full
	}
	return sp.SeparationVerdict(sh)
}

// counts returns a phrase such as "3 stores have 16 shards".
func (sp *splitter) counts() string {
	return fmt.Sprintf("%s %s", plural.Choose(sp.target/ShardsPerStore, "store has", "stores have"), plural.Of(sp.shards, "shard"))
}

// spreads reports whether a shard should split so that more stores can share its load. Only the shards with the
// widest hash ranges qualify. This stops endless splitting around a single hot or large key, because each split
// narrows the range with that key.
func (sp *splitter) spreads(sh *cluster.ShardInfo) bool {
	return sp.shards < sp.target && sp.amongWidest(sh) &&
		(sh.Bytes >= sp.Rules.SplitSpreadBytes || sp.history.busyFor(sh.ID) >= sp.Rules.SplitWindow)
}

// amongWidest reports whether the shard can split, and has one of the widest hash ranges. Its range must be more than
// 75% as wide as the widest. The tolerance is needed because splits do not always cut in the middle.
func (sp *splitter) amongWidest(sh *cluster.ShardInfo) bool {
	return !cluster.TooNarrow(sh.Split.Range) && 4*cluster.Width(sh.Split.Range) > 3*sp.widest
}

func (sp *splitter) oversized(sh *cluster.ShardInfo) bool { return sh.Bytes > sp.Rules.SplitBytes }

// lopsided reports whether this shard got almost all the data in the split that created it. Another split would be
// just as uneven, and would not help.
//
// The result is true if the other child has less than a fifth of the data expected for its hash range. It turns false
// once this shard has grown to twice the size of its parent.
func lopsided(sh *cluster.ShardInfo) bool {
	share := float64(sh.Split.SiblingHashes) / float64(sh.Split.SiblingHashes+cluster.Width(sh.Split.Range))
	expected := share * float64(sh.Bytes+sh.Split.SiblingBytes)
	return sh.Bytes < 2*sh.Split.ParentBytes && float64(sh.Split.SiblingBytes) < 2*(1-lopsidedShare)*expected
}

// clusterObstacle returns the reason why no shard may split automatically now, or "" if splits are allowed.
func (sp *splitter) clusterObstacle() string {
	if left := sp.Rules.SplitWindow - sp.history.observedFor(); left > 0 {
		return fmt.Sprintf("this placement driver observes the load for another %v (split.window)", left.Round(time.Second))
	}
	return sp.scanObstacle()
}

func (sp *splitter) scanObstacle() string {
	share, rate, over := sp.history.scans()
	if share <= maxScanShare || rate < minScanRate {
		return ""
	}
	return fmt.Sprintf("short scans were %.0f %% of the stores' requests in the last %v (at most %.0f %%), and each further shard makes them slower",
		100*share, over.Round(time.Second), 100*maxScanShare)
}

// obstacle returns why the split of a shard must wait although it is due, or "" if the split can begin.
func (sp *splitter) obstacle(sh *cluster.ShardInfo, reason splitReason) string {
	if sh.Split.Diverged {
		return "the copies of its last attempt differed, so only `miructl shard split` tries again"
	}
	if left := sp.backoff(sh); left > 0 {
		return fmt.Sprintf("attempt %d was given up (%s), and the next is due in %v", sh.Split.Failures, sh.Split.Failure, left.Round(time.Second))
	}
	if !sp.movable(sp.Index(sh.ID)) || len(sh.Peers) != sp.Wanted() || len(sh.Hosts) != len(sh.Peers) {
		return "a shard splits only when it has its target number of voters, all live and caught up, and no operation"
	}
	v, refused := sp.roomVerdict(sh, reason)
	if !refused {
		v, refused = sp.SplitVerdict(sh)
	}
	if refused {
		return fmt.Sprintf("store %v: %s", v.Store, v.Why)
	}
	for i := range sh.Peers {
		// If the shard splits only because it is large, wait until its stores are no longer overloaded. A split that
		// spreads load or separates namespaces does not wait, because it relieves the overload.
		if store := sh.Peers[i].Store(); reason.bySize && sp.history.overloadedWithin(store, sp.Rules.SplitWindow) {
			return fmt.Sprintf("store %v: it was overloaded in the last %v (split.window)", store, sp.Rules.SplitWindow)
		}
	}
	return ""
}

// backoff returns what remains of the pause after an abandoned split. The pause doubles with each abandoned attempt.
func (sp *splitter) backoff(sh *cluster.ShardInfo) time.Duration {
	if sh.Split.Failures == 0 {
		return 0
	}
	pause := sp.Rules.SplitWindow << min(sh.Split.Failures-1, maxBackoffDoublings)
	return pause - sp.At.Sub(sh.Split.FailedAt)
}
