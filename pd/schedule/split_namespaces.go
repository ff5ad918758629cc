package schedule

import (
	"fmt"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A namespace that is not spread has one hash, so no split divides it. What the last split of a shard
// left in each half cannot tell one such namespace from two whose hashes are close. Routers' counts can.

const (
	// Namespaces of 1/crowdPart of split.bytes are worth separating from a larger one.
	crowdPart = 8
	// A namespace's count may be 1/countPart of its share of a shard: stores add bytes to each key and element.
	countPart = 4
	// hotShare of a shard's requests make a namespace the cause of its load.
	hotShare = 0.8
)

// splitHelps reports whether splitting a shard makes it smaller, at once or after further splits.
func (sp *splitter) splitHelps(sh *cluster.ShardInfo) bool {
	return sp.crowded(sh) || !lopsided(sh) && !sp.heldByNamespace(sh)
}

// crowded reports whether splits can take much of other namespaces away from a shard's largest.
func (sp *splitter) crowded(sh *cluster.ShardInfo) bool {
	var others uint64
	for _, n := range sh.Split.Namespaces {
		if n.Separable {
			others += n.Bytes
		}
	}
	return others > sp.Rules.SplitBytes/crowdPart
}

// heldByNamespace reports whether a shard has little but its largest namespace. Spread keys are
// about as dense in all shards, so the sparsest one tells how many this one has.
func (sp *splitter) heldByNamespace(sh *cluster.ShardInfo) bool {
	spread := sp.leastDensity * float64(sh.Split.Hashes)
	return len(sh.Split.Namespaces) > 0 && sh.Split.Namespaces[0].Bytes >= sh.Bytes/countPart && !sp.crowded(sh) &&
		spread < (1-lopsidedShare)*float64(sh.Bytes)
}

func respread(namespace string) string {
	return fmt.Sprintf("move it into a spread namespace with `miructl backup restore --namespace %s --to-namespace NEW --spread`", namespace)
}

// findHotNamespaces reports the namespaces that overload the leader of their shard.
func (ps *pass) findHotNamespaces() (all []cluster.Issue) {
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		for _, n := range sh.Split.Namespaces {
			if n.Heat < max(ps.Rules.SplitSpreadRate, hotShare*sh.Heat()) || !ps.history.overloadedWithin(sh.Leader.Store(), ps.Rules.SplitWindow) {
				continue
			}
			all = append(all, cluster.Issue{
				Kind: pdpb.NoticeNamespaceHot, Notice: true, Shard: sh.ID, Store: sh.Leader.Store(),
				What: fmt.Sprintf("namespace %s sends %.0f requests/s to shard %v, whose store %v was overloaded, and no split can divide it", n.Name, n.Heat, sh.ID, sh.Leader.Store()),
				Todo: fmt.Sprintf("limit it with `miructl quota set --namespace %s --requests N`, or %s", n.Name, respread(n.Name)),
			})
			break
		}
	}
	return all
}
