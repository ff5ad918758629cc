package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
)

// NamespaceInfo is a namespace whose keys have one hash, as routers report it.
type NamespaceInfo struct {
	Name string
	// Bytes is the size before compression, so it is only comparable roughly to that of a shard.
	Bytes uint64
	// Heat is in requests per second.
	Heat float64
	// Separable: splits can put it into another shard than the largest namespace of its present one.
	Separable bool

	hash uint32
}

// namespacesByHash lists the namespaces that are not spread.
func (v *View) namespacesByHash(now time.Time) (all []NamespaceInfo) {
	usage := v.namespaceUsage(now)
	for _, n := range v.namespaces.records {
		if u := usage[n.Id]; !n.Spread {
			all = append(all, NamespaceInfo{Name: n.Name, Bytes: u.StorageBytes, Heat: u.ReadsPerSecond + u.WritesPerSecond, hash: hashOf(n)})
		}
	}
	slices.SortFunc(all, func(a, b NamespaceInfo) int { return cmp.Compare(a.hash, b.hash) })
	return all
}

// namespacesIn returns those in a range, the largest first.
func namespacesIn(byHash []NamespaceInfo, r *metapb.HashRange) (found []NamespaceInfo) {
	at, _ := slices.BinarySearchFunc(byHash, r.GetFirst(), func(n NamespaceInfo, hash uint32) int { return cmp.Compare(n.hash, hash) })
	for ; at < len(byHash) && byHash[at].hash <= r.GetLast(); at++ {
		found = append(found, byHash[at])
	}
	slices.SortStableFunc(found, func(a, b NamespaceInfo) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for i := range found {
		found[i].Separable = separable(r.GetFirst(), r.GetLast(), found[0].hash, found[i].hash)
	}
	return found
}

// separable reports whether halving a range parts two of its hashes before it is too narrow.
func separable(first, last, a, b uint32) bool {
	for uint64(last-first)+1 >= 2*minChildHashes {
		switch cut := first + (last-first)/2; {
		case (a <= cut) != (b <= cut):
			return true
		case a <= cut:
			last = cut
		default:
			first = cut + 1
		}
	}
	return false
}
