package cluster

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The phases of a cluster's life.
const (
	PhaseWaiting = "waiting for stores"
	PhaseForming = "forming"
	// PhaseTakingOver lasts while a new leading driver waits for the stores' first reports.
	PhaseTakingOver = "taking over"
	PhaseRunning    = "running"
)

// Summary returns the cluster's status, except for the health issues (pd/health) and the leader of the placement
// drivers. The caller adds both.
func (v *View) Summary(now time.Time) *pdpb.ClusterStatusResponse {
	status := &pdpb.ClusterStatusResponse{
		Cluster:     uint64(v.cluster),
		Settings:    proto.CloneOf(v.settings),
		Durability:  v.Durability().Stored(),
		Phase:       v.phase(now),
		Pds:         v.pds,
		Routers:     v.Routers(),
		ShardsTotal: uint32(len(v.shards)),

		ReplicasWanted: uint32(v.targetVoters()),
		Level:          v.levelStatus(now),
	}
	status.Settings.Durability = v.Durability().Certain()
	status.Settings.Reads = &metapb.Reads{Lease: v.Durability().Leases().mayBeUsed()}
	majority := v.Majority()
	status.MajoritySync, status.ShardsWithoutMajoritySync = majority.Holds, uint32(majority.Off+majority.Unknown)
	reported, stores := v.reported()
	status.StoresReported, status.StoresTotal = uint32(reported), uint32(stores)
	for _, s := range v.stores {
		if v.state(s, now) == metapb.StoreState_STORE_STATE_UP {
			status.StoresUp++
		}
	}
	ready := v.readinessAt(now)
	for _, sh := range v.shards {
		if v.hasLeader(sh, now) {
			status.ShardsWithLeader++
		}
		if ready.fullyReplicated(sh, int(status.ReplicasWanted)) {
			status.ShardsFullyReplicated++
		}
	}
	return status
}

func (v *View) phase(now time.Time) string {
	if !v.bootstrapped {
		return PhaseWaiting
	}
	if v.takingOver(now) {
		return PhaseTakingOver
	}
	for _, sh := range v.shards {
		if sh.record.Generation == 0 {
			return PhaseForming
		}
	}
	return PhaseRunning
}

// takingOver reports whether this driver has only just become leader, and still waits for the first report of some
// store.
func (v *View) takingOver(now time.Time) bool {
	reported, all := v.reported()
	return v.bootstrapped && reported < all && now.Sub(v.began) <= settleTime
}

// unheard reports whether this driver has only just become leader, and has had no report from the store yet. Such a
// store may well be running, and still be connected to the previous leader.
func (v *View) unheard(s *store, now time.Time) bool {
	return s.lastReport.IsZero() && v.bootstrapped && now.Sub(v.began) <= settleTime
}

// awaitsReports reports whether a new leading driver still waits to hear from one of the shard's stores.
func (v *View) awaitsReports(sh *shard, now time.Time) bool {
	return slices.ContainsFunc(sh.record.Stores, func(id uint64) bool {
		s := v.stores[ident.StoreID(id)]
		return s != nil && v.unheard(s, now)
	})
}

// reported returns how many stores have reported since this driver became leader. The second result is the total
// number of stores. Neither count includes removed stores.
func (v *View) reported() (reported, all int) {
	for _, s := range v.stores {
		if s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
			continue
		}
		all++
		if !s.lastReport.IsZero() {
			reported++
		}
	}
	return reported, all
}

// targetVoters returns how many voters each shard should have. A configured value takes precedence. The default is
// three, but a cluster with fewer than three stores keeps its initial replication factor.
func (v *View) targetVoters() int {
	if v.replicas > 0 {
		return v.replicas
	}
	if len(v.StoreIDs()) >= DefaultReplicas {
		return DefaultReplicas
	}
	return int(v.settings.GetReplicationFactor())
}

func (v *View) runs(sh *shard, p *metapb.Peer, now time.Time) bool {
	s := v.stores[ident.StoreID(p.Store)]
	if !v.connected(s, now) {
		return false
	}
	r := s.replicas[sh.id()]
	return r.GetPeer() == p.Id && r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
}

// StoreStatuses lists all stores.
func (v *View) StoreStatuses(now time.Time) []*pdpb.StoreStatus {
	var all []*pdpb.StoreStatus
	var infos []StoreInfo
	for _, s := range v.sortedStores() {
		info := v.storeInfo(s, now)
		infos = append(infos, info)
		status := &pdpb.StoreStatus{
			Store:           v.shown(s, now),
			Stats:           s.stats,
			Replicas:        v.replicaCount(s, now),
			Leaders:         v.leaderships(s, now),
			LastReportMsAgo: uint64(v.silence(s, now).Milliseconds()),
			Drained:         info.Draining && len(s.hosts) == 0,
		}
		if w := info.LeaderWeight; w != nil {
			status.LeaderWeight, status.LeaderWeightLeftMs = &w.Weight, uint64((w.Left + time.Millisecond - 1).Milliseconds())
		}
		if s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
			status.Stats = nil
			status.Replicas = 0
			status.Leaders = 0
		}
		all = append(all, status)
	}
	for i, weights := range v.weightScale.Weigh(infos) {
		all[i].Weight = &weights.Replicas
	}
	return all
}

// replicaCount returns the number of replicas that a store reports. For a store that does not report, the result is the
// number of shards that etcd assigns to it. So it neither looks empty after a driver failover, nor seems to keep the
// replicas that have been rebuilt elsewhere.
func (v *View) replicaCount(s *store, now time.Time) uint32 {
	if s.hasFullReport && !s.absent && v.connected(s, now) {
		return uint32(len(s.replicas))
	}
	return uint32(len(s.hosts))
}

func (v *View) leaderships(s *store, now time.Time) (n uint32) {
	for id, r := range s.replicas {
		if sh := v.shards[id]; sh != nil && sh.ledBy(r) && v.hasLeader(sh, now) {
			n++
		}
	}
	return n
}

// ShardStatuses describes the given shards, or all serving shards if none is given. Unknown IDs are left out. The
// caller adds the causes of outages (pd/health).
func (v *View) ShardStatuses(ids []ident.ShardID, now time.Time) []*pdpb.ShardStatus {
	var all []*pdpb.ShardStatus
	reporting := v.reporting(ids)
	for _, sh := range v.listed(ids) {
		status := &pdpb.ShardStatus{Shard: sh.record, Route: v.shownRoute(sh, now), Split: v.SplitProgress(sh.id(), now)}
		status.RequestUnitsPerSecond = float32(math.Round(sh.traffic.heat))
		for _, s := range reporting[sh.id()] {
			status.Replicas = append(status.Replicas, &pdpb.ReplicaStatus{
				Store:     s.record.Id,
				Report:    withoutTransactions(s.replicas[sh.id()]),
				Connected: v.connected(s, now),
			})
		}
		all = append(all, status)
	}
	return all
}

// shownRoute returns the shard's route for an administrator. A router's route keeps a lost leader as a hint, and this
// one does not. While the leader's report is merely late, as after an election, the route is unchanged.
func (v *View) shownRoute(sh *shard, now time.Time) *pdpb.Route {
	leader := v.stores[ident.PeerID(sh.route.GetLeader()).Store()]
	if leader == nil || v.hasLeader(sh, now) {
		return sh.route
	}
	if !leader.wasRemoved() && v.silence(leader, now) <= v.timing.Disconnected && !v.alone(sh, leader, now) {
		return sh.route
	}
	route := proto.CloneOf(sh.route)
	route.Leader = 0
	return route
}

// listed returns the shards with the given IDs, whether or not they serve. Without IDs it returns all serving shards.
func (v *View) listed(ids []ident.ShardID) []*shard {
	if len(ids) == 0 {
		return v.sortedShards()
	}
	named := map[ident.ShardID]*shard{}
	for _, id := range ids {
		if sh := v.anyShard(id); sh != nil {
			named[id] = sh
		}
	}
	return sortShards(named)
}

// reporting returns, for each given shard, the stores that have reported a replica of it, ordered by ID. If no shard
// is given, all shards are covered.
func (v *View) reporting(ids []ident.ShardID) map[ident.ShardID][]*store {
	all := make(map[ident.ShardID][]*store)
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	for _, s := range v.sortedStores() {
		for _, id := range ids {
			if s.replicas[id] != nil {
				all[id] = append(all[id], s)
			}
		}
		if len(ids) > 0 {
			continue
		}
		for id := range s.replicas {
			all[id] = append(all[id], s)
		}
	}
	return all
}
