package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// NamespaceInfo describes a namespace whose keys all have the same hash, and so lie in one shard.
type NamespaceInfo struct {
	Name string
	Hash partition.Hash
	// Bytes is the namespace's size before compression, so it is only roughly comparable to the size of a shard.
	Bytes uint64
	// Heat is the namespace's work, in request units per second.
	Heat float64
	// Etcd is set for an etcd, which cannot be spread.
	Etcd bool
}

// namespacesByHash lists the namespaces that each lie in a single shard, ordered by the hash of their keys. It leaves
// out those that are being removed.
func (v *View) namespacesByHash(now time.Time) (all []NamespaceInfo) {
	usage := v.namespaceUsage(now)
	for _, n := range v.namespaces.records {
		if u := usage[n.Id]; !n.Spread && !n.Removing {
			all = append(all, NamespaceInfo{
				Name: n.Name, Hash: partition.Hash(hashOf(n)), Bytes: u.StorageBytes, Heat: u.RequestUnitsPerSecond, Etcd: n.Etcd,
			})
		}
	}
	slices.SortFunc(all, func(a, b NamespaceInfo) int { return cmp.Compare(a.Hash, b.Hash) })
	return all
}

// namespacesIn returns the namespaces whose keys lie in the hash range r. The list byHash must be sorted by hash. It
// may contain only namespaces whose keys all share one hash.
func namespacesIn(byHash []NamespaceInfo, r partition.Range) (found []NamespaceInfo) {
	at, _ := slices.BinarySearchFunc(byHash, r.First, func(n NamespaceInfo, hash partition.Hash) int { return cmp.Compare(n.Hash, hash) })
	for ; at < len(byHash) && byHash[at].Hash <= r.Last; at++ {
		found = append(found, byHash[at])
	}
	return found
}

// markIsolated sets IsolatedIn for each namespace that splits have fully isolated: no other namespace is in its
// shard, and the shard's range is too small to split again (S30).
func markIsolated(all []*pdpb.NamespaceStatus, recordOf func(shard uint64) *metapb.Shard) {
	residents := map[uint64][]*pdpb.NamespaceStatus{}
	for _, n := range all {
		if n.Shard != 0 && !n.Namespace.Removing {
			residents[n.Shard] = append(residents[n.Shard], n)
		}
	}
	for shard, in := range residents {
		if record := recordOf(shard); len(in) == 1 && record.Parent != 0 && TooNarrow(RangeOf(record.Range)) {
			in[0].IsolatedIn = record.Range
		}
	}
}
