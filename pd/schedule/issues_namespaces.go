package schedule

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// No split divides a namespace of one shard, so an administrator must spread it. That copies its keys, which needs disk
// space and CPU. Health therefore suggests it before the shard is too large or overloaded.

func spreadAdvice(n cluster.NamespaceInfo) string {
	if n.Etcd {
		return "move some of its keys to a second etcd, as with Kubernetes' --etcd-servers-overrides"
	}
	return fmt.Sprintf("spread it over all shards with `miructl namespace spread %s` (--dry-run shows what changes)", n.Name)
}

func sizeAdvice(n cluster.NamespaceInfo) string {
	if n.Etcd {
		return fmt.Sprintf("shorten its history with `miructl namespace set %s --etcd-history`, or %s", n.Name, spreadAdvice(n))
	}
	return spreadAdvice(n)
}

func (ps *pass) findLargeNamespaces() (all []health.Issue) {
	sp, large := newSplitter(ps), uint64(largeShare*float64(ps.Rules.SplitBytes))
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		n := largestNamespace(sh)
		if sh.Bytes < large || (n.Bytes < large && !sp.heldByNamespace(sh)) {
			continue
		}
		if issue, _ := sp.unsplit(sh); issue.Kind == pdpb.NoticeSplitOneNamespace {
			continue // findUnsplit gives the same advice
		}
		all = append(all, health.Issue{
			Kind: pdpb.NoticeNamespaceLarge, Notice: true, Shard: sh.ID,
			What: fmt.Sprintf("namespace %s fills shard %v to %s (split.bytes is %s), and no split can divide it",
				n.Name, sh.ID, humanize.IBytes(sh.Bytes), humanize.IBytes(ps.Rules.SplitBytes)),
			Todo: "if it will grow further, " + sizeAdvice(n),
		})
	}
	return all
}

func (ps *pass) findHotNamespaces() (all []health.Issue) {
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		for _, n := range sh.Split.Namespaces {
			why := ps.whyHot(sh, n)
			if why == "" {
				continue
			}
			todo := fmt.Sprintf("%s, or limit it with `miructl quota set --namespace %s --requests N`", spreadAdvice(n), n.Name)
			if len(sh.Split.Namespaces) > 1 {
				todo = fmt.Sprintf("protect the other namespaces of its shard with `miructl namespace isolate %s`; %s", n.Name, todo)
			}
			all = append(all, health.Issue{
				Kind: pdpb.NoticeNamespaceHot, Notice: true, Shard: sh.ID, Store: sh.Leader.Store(),
				What: fmt.Sprintf("namespace %s sends %.0f request units/s to shard %v, %s, and no split can divide it", n.Name, n.Heat, sh.ID, why),
				Todo: todo,
			})
			break
		}
	}
	return all
}

func (ps *pass) whyHot(sh *cluster.ShardInfo, n cluster.NamespaceInfo) string {
	switch store, window := sh.Leader.Store(), ps.Rules.SplitWindow; {
	case n.Heat >= max(ps.Rules.SplitSpreadRate, hotShare*sh.Heat) && ps.history.overloadedWithin(store, window):
		return fmt.Sprintf("whose store %v was overloaded", store)
	case ps.history.namespaceHotFor(n.Name) >= window:
		return fmt.Sprintf("has stayed above %d times split.spread-rate for %v", hotFactor, window)
	}
	return ""
}
