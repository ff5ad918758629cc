package schedule

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Isolation describes the splits that are still needed to give a namespace its own shard (S30).
type Isolation struct {
	IsolationPlan
	// Shard is the shard to which the namespace's keys belong now. Neighbours lists the other namespaces in that
	// shard.
	Shard      *cluster.ShardInfo
	Neighbours []string
	// Warning is set if the plan takes the room of automatic splits.
	Warning string
}

// Isolate plans the splits that give a namespace its own shard. The namespace need not exist yet. Its errors are not
// temporary, so the caller should not retry.
func Isolate(in Input, n cluster.NamespaceInfo) (Isolation, error) {
	ps := open(in)
	at := slices.IndexFunc(ps.Shards, func(sh cluster.ShardInfo) bool { return sh.Split.Range.Contains(n.Hash) })
	if at < 0 {
		return Isolation{}, fmt.Errorf("no shard has the hash of namespace %s yet; `miructl cluster health` shows why", n.Name)
	}
	sh := &ps.Shards[at]
	plan, possible := isolationOf(sh, n)
	if !possible {
		return Isolation{}, tooClose(sh, n)
	}
	isolation := Isolation{IsolationPlan: plan, Shard: sh}
	for _, other := range neighboursOf(sh, n) {
		isolation.Neighbours = append(isolation.Neighbours, other.Name)
	}
	if len(plan.Cuts) == 0 || sh.Split.Running {
		return isolation, nil
	}
	if err := ps.checkIsolationRoom(sh, len(plan.Cuts)); err != nil {
		return isolation, err
	}
	if shortage := ps.splitRoomShortage(sh, len(plan.Cuts)); shortage != "" && !ps.Rules.SplitAutoOff {
		isolation.Warning = shortage + "; add a store and rebalance, or raise placement.store-replicas and the stores' --max-replicas"
	}
	return isolation, nil
}

// splitRoomShortage names a store on which an isolation would take the room of automatic splits (R94), or returns "".
func (ps *pass) splitRoomShortage(sh *cluster.ShardInfo, splits int) string {
	for i := range sh.Peers {
		at := ps.Place(sh.Peers[i].Store())
		if at < 0 {
			continue
		}
		if after, most := ps.Accounts[at].Replicas+splits, ps.IsolationLimit(at); after > most {
			return fmt.Sprintf("store %v would have %d replicas, and more than %d take the room of automatic splits",
				ps.Stores[at].ID, after, most)
		}
	}
	return ""
}

func neighboursOf(sh *cluster.ShardInfo, n cluster.NamespaceInfo) []cluster.NamespaceInfo {
	return slices.DeleteFunc(slices.Clone(sh.Split.Namespaces), func(other cluster.NamespaceInfo) bool { return other.Name == n.Name })
}

func isolationOf(sh *cluster.ShardInfo, n cluster.NamespaceInfo) (_ IsolationPlan, possible bool) {
	var others []partition.Hash
	for _, other := range neighboursOf(sh, n) {
		others = append(others, other.Hash)
	}
	return planIsolation(sh.Split.Range, n.Hash, others, cluster.MinShardHashes)
}

// tooClose returns the error for a namespace that no split can separate from its neighbours. This happens if their
// hashes are very close, because each shard must cover at least MinShardHashes hash values. The error names the
// neighbours that are close enough to be the cause.
func tooClose(sh *cluster.ShardInfo, n cluster.NamespaceInfo) error {
	var names []string
	for _, other := range neighboursOf(sh, n) {
		if max(n.Hash, other.Hash)-min(n.Hash, other.Hash) < 2*cluster.MinShardHashes {
			names = append(names, other.Name)
		}
	}
	return fmt.Errorf("its hash is too close to that of %s: no split of shard %v separates them and leaves each shard %s hashes. "+
		"The name decides the hash, so use another name; `miructl backup restore --namespace %s --to-namespace NEW` copies existing keys",
		plural.List(names), sh.ID, humanize.Comma(cluster.MinShardHashes), n.Name)
}

// checkIsolationRoom checks that the shard's stores have room for the splits that will give a namespace its own
// shard. Each store needs enough disk space, and must stay within its limit on replicas. The check covers all the
// splits in advance, because the first split cannot be undone if a later one does not fit.
func (ps *pass) checkIsolationRoom(sh *cluster.ShardInfo, splits int) error {
	needed := splits - 1 + cluster.SplitReplicas
	for i := range sh.Peers {
		at := ps.Place(sh.Peers[i].Store())
		if at < 0 {
			continue
		}
		s := &ps.Stores[at]
		most := min(cmp.Or(s.MaxReplicas, math.MaxInt), ps.Rules.StoreReplicas)
		if has := ps.Accounts[at].Replicas; has+needed > most {
			return fmt.Errorf("there are too many shards: store %v has %d of at most %d replicas, and needs room for %d more during %s; add a store, or raise the limit",
				s.ID, has, most, needed, plural.Of(splits, "split"))
		}
		used := s.CapacityBytes - min(s.CapacityBytes, s.AvailableBytes)
		if s.CapacityBytes > 0 && float64(used+sh.Bytes) > ps.Rules.DiskStop*float64(s.CapacityBytes) {
			return fmt.Errorf("store %v has no room for a copy of shard %v (%s) below placement.disk-stop; free disk space, or add a store",
				s.ID, sh.ID, humanize.IBytes(sh.Bytes))
		}
	}
	return nil
}

// findIsolationCosts reports two lasting side effects of giving namespaces their own shards:
//   - A shard remains after its namespace is removed, because shards never merge.
//   - The extra shards can give a store so many replicas that automatic splits stop.
//
// The driver does not record which shards were made for a namespace. It recognizes them by their very narrow hash
// range, provided that the cluster also has wider shards.
func (ps *pass) findIsolationCosts() (all []health.Issue) {
	var wide int
	var unused []*cluster.ShardInfo
	for i := range ps.Shards {
		switch sh := &ps.Shards[i]; {
		case !cluster.TooNarrow(sh.Split.Range):
			wide++
		case len(sh.Split.Namespaces) == 0:
			unused = append(unused, sh)
		}
	}
	if wide == 0 || wide == len(ps.Shards) {
		return nil
	}
	if len(unused) > 0 {
		what := fmt.Sprintf("shard %v has the narrow range of an isolated namespace, but no namespace", unused[0].ID)
		if len(unused) > 1 {
			what += fmt.Sprintf(" (and %s)", plural.Of(len(unused)-1, "more shard"))
		}
		all = append(all, health.Issue{
			Kind: pdpb.NoticeIsolationUnused, Notice: true, What: what,
			Todo: "an idle shard costs little, but keeps a replica on each of its stores; a namespace with the former name uses its shard again",
		})
	}
	for at := range ps.Stores {
		if v, full := ps.FilledByIsolations(at); full && !ps.Rules.SplitAutoOff {
			return append(all, health.Issue{
				Kind: pdpb.NoticeIsolationEndedSplits, Notice: true,
				What: fmt.Sprintf("no shard of store %v splits automatically: %s", v.Store, v.Why), Todo: "add stores, or raise that limit",
			})
		}
	}
	return all
}
