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

// Unless a namespace is spread over shards, all its keys have one hash, so no split divides it. If a split leaves
// almost all data in one child, that child may hold one large namespace, or two with nearby hashes. This file tells
// the two cases apart by the routers' counts for each namespace.

const (
	// A shard's largest namespace is worth separating from the shard's other namespaces once these together hold more
	// than 1/crowdPart of split.bytes.
	crowdPart = 8
	// A namespace may occupy up to countPart times the size that routers have counted for it, because stores add
	// bytes to each key and element.
	countPart = 4
	// hotShare is the fraction of a shard's requests from which a namespace counts as the cause of the shard's load.
	hotShare = 0.8
	// A namespace counts as busy once its request rate reaches 1/busyPart of split.spread-rate. The threshold is low,
	// because a busy namespace's commits delay the shard's other namespaces long before the shard is at its limit.
	busyPart = 10
)

func busyNamespaceRate(rules placement.Rules) float64 { return rules.SplitSpreadRate / busyPart }

// heavy reports whether a namespace is large, or has been busy for split.window.
func (ps *pass) heavy(n cluster.NamespaceInfo) bool {
	return n.Bytes >= ps.Rules.SplitSpreadBytes || ps.history.namespaceBusyFor(n.Name) >= ps.Rules.SplitWindow
}

// separation returns the reason to split a shard that has several large or busy namespaces (S31). To weigh the
// namespaces against each other, size and load are each measured in multiples of their threshold.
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
	return fmt.Sprintf("fewer than two have %s, or have served %.0f requests/s for %v; `miructl namespace isolate NAME` separates one now",
		humanize.IBytes(sp.Rules.SplitSpreadBytes), busyNamespaceRate(sp.Rules), sp.Rules.SplitWindow)
}

// cutBySize returns the split point that divides the bytes of a shard's namespaces most evenly. It returns zero,
// which means the middle, if little data can be separated from the shard's largest namespace.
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

// splitHelps reports whether splitting a shard makes it smaller, at once or after further splits.
func (sp *splitter) splitHelps(sh *cluster.ShardInfo) bool {
	if cluster.TooNarrow(sh.Split.Range) {
		return false
	}
	return sp.crowded(sh) || !lopsided(sh) && !sp.heldByNamespace(sh)
}

// crowded reports whether a shard holds much data of other namespaces that splits could separate from the shard's
// largest namespace.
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

// heldByNamespace reports whether a shard holds little besides its largest namespace. Keys that are spread by hash
// are about equally dense in all shards, so their size in this shard is estimated from the density of the sparsest
// shard.
func (sp *splitter) heldByNamespace(sh *cluster.ShardInfo) bool {
	spread := sp.leastDensity * float64(cluster.Width(sh.Split.Range))
	return len(sh.Split.Namespaces) > 0 && largestNamespace(sh).Bytes >= sh.Bytes/countPart && !sp.crowded(sh) &&
		spread < (1-lopsidedShare)*float64(sh.Bytes)
}

func respread(namespace string) string {
	return fmt.Sprintf("move it into a spread namespace with `miructl backup restore --namespace %s --to-namespace NEW --spread`", namespace)
}

// findHotNamespaces reports the namespaces that overload the leader of their shard.
func (ps *pass) findHotNamespaces() (all []health.Issue) {
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		for _, n := range sh.Split.Namespaces {
			if n.Heat < max(ps.Rules.SplitSpreadRate, hotShare*sh.Heat()) || !ps.history.overloadedWithin(sh.Leader.Store(), ps.Rules.SplitWindow) {
				continue
			}
			todo := fmt.Sprintf("limit it with `miructl quota set --namespace %s --requests N`, or %s", n.Name, respread(n.Name))
			if len(sh.Split.Namespaces) > 1 {
				todo = fmt.Sprintf("protect the other namespaces of its shard with `miructl namespace isolate %s`; %s", n.Name, todo)
			}
			all = append(all, health.Issue{
				Kind: pdpb.NoticeNamespaceHot, Notice: true, Shard: sh.ID, Store: sh.Leader.Store(),
				What: fmt.Sprintf("namespace %s sends %.0f requests/s to shard %v, whose store %v was overloaded, and no split can divide it",
					n.Name, n.Heat, sh.ID, sh.Leader.Store()),
				Todo: todo,
			})
			break
		}
	}
	return all
}

// findSharedNamespaces reports the large or busy namespaces that share their shard with another namespace that is in
// use.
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
