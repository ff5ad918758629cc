package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// By default all keys of a namespace have the same hash, so no split can divide the namespace. The exception is a
// namespace that is configured to spread over all shards.
//
// Suppose that a split leaves almost all data in one of the two new shards. That shard may hold one large namespace,
// and another split would be useless. Or it may hold two namespaces with nearby hashes, which another split could
// separate. This file tells these cases apart by the namespace sizes that routers report.

const (
	// crowdPart decides when a shard's smaller namespaces are worth splitting off from its largest namespace.
	// Together they must hold more than 1/crowdPart of the size in the cluster setting split.bytes.
	crowdPart = 8
	// A namespace can be considered to fill its shard only if its size is at least 1/countPart of the shard's size.
	// The fraction is low because the two sizes are measured differently. Only the shard's size includes the storage
	// overhead of each key and element.
	countPart = 4
	// Automatic splits separate busy namespaces from each other. A namespace is busy if its request rate reaches
	// 1/busyPart of the setting split.spread-rate. The threshold is low, because a namespace slows down its
	// neighbours long before their shard is overloaded.
	busyPart = 10
)

func busyNamespaceRate(rules placement.Rules) float64 { return rules.SplitSpreadRate / busyPart }

// heavy reports whether a namespace is large, or has been busy for at least the setting split.window. A shard with
// several heavy namespaces should be split, to separate them.
func (ps *pass) heavy(n cluster.NamespaceInfo) bool {
	return n.Bytes >= ps.Rules.SplitSpreadBytes || ps.history.namespaceBusyFor(n.Name) >= ps.Rules.SplitWindow
}

// separation decides whether and where a shard should split to separate its large or busy namespaces (S31). Each such
// namespace gets a weight, and the split point divides the total weight as evenly as possible. The weight is:
//
//	size / threshold for "large" + request rate / threshold for "busy"
func (sp *splitter) separation(sh *cluster.ShardInfo) (_ splitReason, due bool) {
	var weights []hashWeight
	var names []string
	for _, n := range sh.Split.Namespaces {
		if sp.heavy(n) {
			value := float64(n.Bytes)/float64(sp.Rules.SplitSpreadBytes) + n.Heat/busyNamespaceRate(sp.Rules)
			weights = append(weights, hashWeight{Hash: n.Hash, Value: value})
			names = append(names, n.Name)
		}
	}
	cut, found := balancedCut(sh.Split.Range, weights)
	if !found {
		return splitReason{}, false
	}
	return splitReason{text: "to separate the busy or large namespaces " + plural.List(names), cut: cut}, true
}

func (sp *splitter) whyNotSeparate(sh *cluster.ShardInfo) string {
	light := func(n cluster.NamespaceInfo) bool { return !sp.heavy(n) }
	if heavy := slices.DeleteFunc(slices.Clone(sh.Split.Namespaces), light); len(heavy) > 1 {
		return "the hashes of the busy or large ones are too close to each other and to an end of the shard's range"
	}
	return fmt.Sprintf("fewer than two have %s, or have served %.0f request units/s for %v; `miructl namespace isolate NAME` separates one now",
		humanize.IBytes(sp.Rules.SplitSpreadBytes), busyNamespaceRate(sp.Rules), sp.Rules.SplitWindow)
}

// cutBySize chooses the hash at which to split a shard, so that the namespaces on each side have about the same total
// size. It returns zero if the namespaces other than the largest hold too little data. The shard is then split in the
// middle of its hash range.
func (sp *splitter) cutBySize(sh *cluster.ShardInfo) partition.Hash {
	if !sp.crowded(sh) {
		return 0
	}
	var weights []hashWeight
	for _, n := range sh.Split.Namespaces {
		weights = append(weights, hashWeight{Hash: n.Hash, Value: float64(n.Bytes)})
	}
	cut, _ := balancedCut(sh.Split.Range, weights)
	return cut
}

// largestNamespace returns the shard's namespace with the most bytes, or the zero value if the shard has no
// namespace.
func largestNamespace(sh *cluster.ShardInfo) cluster.NamespaceInfo {
	if len(sh.Split.Namespaces) == 0 {
		return cluster.NamespaceInfo{}
	}
	return slices.MaxFunc(sh.Split.Namespaces, func(a, b cluster.NamespaceInfo) int { return cmp.Compare(a.Bytes, b.Bytes) })
}

// splitHelps reports whether one or more splits could divide a shard's data. Splits separate keys by their hash, so
// they are useless if almost all data is under one hash.
func (sp *splitter) splitHelps(sh *cluster.ShardInfo) bool {
	if cluster.TooNarrow(sh.Split.Range) {
		return false
	}
	return sp.crowded(sh) || (!lopsided(sh) && !sp.heldByNamespace(sh))
}

// crowded reports whether a shard holds enough data in its smaller namespaces to justify a split. It adds up the
// namespaces that a split could separate from the largest one. A namespace cannot be separated if its hash is too
// close to that of the largest.
func (sp *splitter) crowded(sh *cluster.ShardInfo) bool {
	var others uint64
	largest := largestNamespace(sh)
	for _, n := range sh.Split.Namespaces {
		if _, separable := cutSeparating(sh.Split.Range, largest.Hash, n.Hash); separable {
			others += n.Bytes
		}
	}
	return others > sp.Rules.SplitBytes/crowdPart
}

// heldByNamespace reports whether almost all of a shard's data belongs to one namespace.
//
// One condition is that the shard has few ordinary keys, which are spread over all hashes. Their size is not measured
// separately. So the function assumes leastDensity bytes of them per hash value, as in the cluster's most sparsely
// filled shard.
func (sp *splitter) heldByNamespace(sh *cluster.ShardInfo) bool {
	spread := sp.leastDensity * float64(cluster.Width(sh.Split.Range))
	return len(sh.Split.Namespaces) > 0 && largestNamespace(sh).Bytes >= sh.Bytes/countPart && !sp.crowded(sh) &&
		spread < (1-lopsidedShare)*float64(sh.Bytes)
}

// findSharedNamespaces looks for shards in which a large or busy namespace lives beside another namespace that is in
// use. It returns at most one issue, which describes the first such shard and counts the others.
func (ps *pass) findSharedNamespaces() []health.Issue {
	var all []health.Issue
	for i := range ps.Shards {
		if issue, found := ps.sharedNamespace(&ps.Shards[i]); found {
			all = append(all, issue)
		}
	}
	if len(all) > 1 {
		all[0].What += fmt.Sprintf(" (and likewise in %s)", plural.Of(len(all)-1, "more shard"))
	}
	return all[:min(1, len(all))]
}

func (ps *pass) sharedNamespace(sh *cluster.ShardInfo) (_ health.Issue, found bool) {
	for _, n := range sh.Split.Namespaces {
		if sh.Split.Running || !ps.heavy(n) {
			continue
		}
		var inUse []string
		for _, other := range sh.Split.Namespaces {
			if other.Name != n.Name && other.Heat > 0 {
				inUse = append(inUse, other.Name)
			}
		}
		if len(inUse) == 0 {
			continue
		}
		if _, possible := isolationOf(sh, n); possible {
			return health.Issue{
				Kind: pdpb.NoticeNamespaceShared, Notice: true, Shard: sh.ID,
				What: fmt.Sprintf("namespace %s is busy or large, and shares shard %v with %s, whose requests wait for its commits", n.Name, sh.ID, plural.List(inUse)),
				Todo: fmt.Sprintf("give it a shard of its own with `miructl namespace isolate %s`", n.Name),
			}, true
		}
	}
	return health.Issue{}, false
}
