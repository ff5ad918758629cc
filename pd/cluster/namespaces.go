package cluster

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Databases and namespaces are key prefixes, and an older cluster may already have ordinary keys with these prefixes.
// The placement driver reads no keys, so it asks the routers to look for such keys (state CHECKING). It reserves the
// prefixes for good once a router has found them unused. A new cluster has no keys and needs no check.

// namespaces holds the cluster's namespaces, as listed in the access policy. "state" says whether their key prefixes
// are reserved yet.
type namespaces struct {
	state   pdpb.KeyspaceState
	records []*pdpb.Namespace
}

// SetNamespaces records the namespaces of an access policy. The caller must not modify the policy afterwards.
func (v *View) SetNamespaces(policy *pdpb.AccessPolicy) {
	v.namespaces = namespaces{policy.Keyspaces, policy.Namespaces}
}

// DueKeyspaceState returns the value that the access policy's field Keyspaces should have now. The field says whether
// the key prefixes of databases and namespaces are reserved.
func (v *View) DueKeyspaceState() pdpb.KeyspaceState {
	switch free, _ := v.checkedKeyspaces(); {
	case !v.bootstrapped, v.namespaces.state == pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED:
		return v.namespaces.state
	case free:
		return pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED
	}
	return pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING
}

// checkedKeyspaces reports whether the key prefixes for databases and namespaces, such as "__db:", are unused. The
// routers search for keys with these prefixes. If a connected router has found one, blockedBy is that key. Otherwise
// "free" is true once any router has finished its search.
func (v *View) checkedKeyspaces() (free bool, blockedBy []byte) {
	for _, id := range v.Roster() {
		r := v.roster[id]
		if v.routers[r.attachment] == nil {
			continue
		}
		if key := r.state.GetKeyspacesBlockedBy(); len(key) > 0 {
			return false, key
		}
		free = free || r.state.GetKeyspacesFree()
	}
	return free, nil
}

// KeyspaceObstacle says why databases and namespaces cannot be enabled, or returns "" if they can. One possible
// reason is an existing key with a prefix such as "__db:". The message names that key only if sees(key) is true,
// meaning that the user may see the key.
func (v *View) KeyspaceObstacle(sees func(key []byte) bool) string {
	_, key := v.checkedKeyspaces()
	switch {
	case v.namespaces.state == pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED:
		return ""
	case !v.bootstrapped:
		return "the cluster has no shards yet: see miructl cluster health"
	case key == nil:
		return "no router has checked yet that the prefixes of databases and namespaces are unused: start a router, or try again in a few seconds"
	}
	name := "a key"
	if sees(key) {
		name = fmt.Sprintf("the key %.64q", key)
	}
	return name + " has a prefix that databases and namespaces need: rename or delete all keys that begin with __db:, __ns: or {__ns:"
}

// Namespaces describes the namespaces, without their users.
func (v *View) Namespaces(now time.Time) []*pdpb.NamespaceStatus {
	usage := v.namespaceUsage(now)
	var all []*pdpb.NamespaceStatus
	for _, n := range v.namespaces.records {
		status := &pdpb.NamespaceStatus{Namespace: n, Usage: usage[n.Id]}
		if !n.Spread {
			status.Shard = v.shardWith(hashOf(n))
		}
		all = append(all, status)
	}
	markIsolated(all, func(shard uint64) *metapb.Shard { return v.shards[ident.ShardID(shard)].record })
	return all
}

// namespaceUsage returns the usage of each namespace, by ID. Traffic is summed over all routers and stores. The amount of
// stored data comes from the router that counted it last.
func (v *View) namespaceUsage(now time.Time) map[uint64]*pdpb.NamespaceUsage {
	all, records := map[uint64]*pdpb.NamespaceUsage{}, map[uint64]*pdpb.Namespace{}
	for _, n := range v.namespaces.records {
		all[n.Id], records[n.Id] = &pdpb.NamespaceUsage{Id: n.Id}, n
	}
	for _, r := range v.roster {
		for _, u := range r.state.GetNamespaces() {
			sum := all[u.Id]
			if sum == nil {
				continue
			}
			sinceReport := uint64(max(0, now.Sub(r.lastReport).Milliseconds()))
			ago := u.CountedMsAgo + sinceReport
			if u.Counted && (!sum.Counted || ago < sum.CountedMsAgo) {
				sum.Counted, sum.CountedMsAgo = true, ago
				sum.Keys, sum.StorageBytes = u.Keys, u.StorageBytes
			}
			if v.routerPresent(r, now) {
				sum.ReadsPerSecond += u.ReadsPerSecond
				sum.WritesPerSecond += u.WritesPerSecond
				sum.BytesPerSecond += u.BytesPerSecond
				sum.RequestUnitsPerSecond += u.ReadsPerSecond + u.WritesPerSecond
				sum.Throttled = sum.Throttled || u.Throttled
				addSpreadReport(sum, u, records[u.Id].Spreading, sinceReport)
				addEtcdReport(sum, u, records[u.Id], sinceReport)
				// Take the maximum and not the sum, because each router's count already covers the evictions of the
				// whole cluster.
				sum.EvictedKeys = max(sum.EvictedKeys, u.EvictedKeys)
				sum.EvictionExhausted = sum.EvictionExhausted || u.EvictionExhausted
			}
		}
	}
	extra := v.extraWork(now)
	for _, n := range v.namespaces.records {
		all[n.Id].RequestUnitsPerSecond += extra[n.Name]
	}
	return all
}

// extraWork returns the request units per second that each namespace causes beyond one for each request, by name.
func (v *View) extraWork(now time.Time) map[string]float64 {
	extra := map[string]float64{}
	for _, s := range v.stores {
		if v.connected(s, now) {
			for _, n := range s.stats.GetNamespaces() {
				extra[n.Name] += float64(n.ExtraUnitsPerSecond)
			}
		}
	}
	return extra
}

// addEtcdReport sums the watches of an etcd, and keeps its newest state. The lag is the longest, because a router that has
// just started has seen only its end.
func addEtcdReport(sum, u *pdpb.NamespaceUsage, n *pdpb.Namespace, reportMsAgo uint64) {
	sum.EtcdWatches += u.EtcdWatches
	if u.Etcd == nil || n.Restoring != 0 || n.Removing {
		return
	}
	lag := max(sum.Etcd.GetTrimLagMs(), u.Etcd.TrimLagMs)
	if ago := u.Etcd.ReadMsAgo + reportMsAgo; sum.Etcd == nil || ago < sum.Etcd.ReadMsAgo {
		sum.Etcd = proto.CloneOf(u.Etcd)
		sum.Etcd.ReadMsAgo = ago
	}
	sum.Etcd.TrimLagMs = lag
}

// hashOf returns the hash that all keys of a namespace share. The namespace must not be spread over shards.
func hashOf(n *pdpb.Namespace) uint32 { return uint32(partition.Of(access.NamespaceOf(n).Prefix())) }

// shardWith returns the shard that serves a hash, or zero.
func (v *View) shardWith(hash uint32) uint64 {
	if sh := v.shardOfHash(hash); sh != nil {
		return sh.record.Id
	}
	return 0
}
