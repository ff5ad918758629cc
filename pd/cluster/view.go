package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// View is what the leading placement driver knows about the cluster.
//
// The view combines two sources. A shard's record in etcd is durable, but has only the generation and the stores that
// may host a voter. The shard's actual leader and members are known only from the stores' reports. Reports arrive
// late, and those of different stores arrive in any order.
//
// The view keeps no queue of work. It computes routes, instructions and recovery steps from the current state
// whenever it is asked. A lost instruction is therefore sent again, and a new leader needs no handover.
//
// The caller uses a view in these steps:
//
//  1. Call New when the driver begins to lead. Load the records with ApplyStore and ApplyShard.
//  2. Call Connect to open a session for a store's heartbeat stream, and pass each report to ApplyReport. The first
//     report is full, and later ones list only what has changed.
//  3. Ask the view what to send (Instructions, Routes) and which records to change (Due, Resolutions, SplitSteps,
//     DueLevel). Call Survey for the schedulers' input, and Inspect for that of pd/health.
//  4. Write each changed record to etcd, and only then apply it as in step 1. Apply store records in the order of
//     their etcd revisions.
//
// Invariants:
//
//   - The view holds no record that etcd lacks. Instructions derive from records, so a store never acts on a decision
//     that the next leader would not find (R23).
//   - Reports are forgotten when the driver stops leading. Until a store has sent its full report, the store gets no
//     instruction, and a missing replica means "unknown", not "absent".
//   - A store has one valid session. That session ends when the store opens a new stream, restarts or is removed.
//     Late reports of an ended session are refused.
//   - A shard's known leader never goes back to an earlier generation or Raft term (leaderView), so a late report
//     cannot replace a newer one from another store.
//   - Records, reports and routes are replaced, never modified. The caller may therefore release its lock before it
//     sends what a method has returned.
//
// A View is not safe for concurrent use, not even by queries: some of them update caches and timers.
type View struct {
	cluster  ident.ClusterID
	settings *pdpb.ClusterSettings
	// revision identifies this driver's term as leader. Routers receive it as the first part of the route table's
	// version.
	revision uint64
	began    time.Time
	dates    Dates
	timing   Timing
	// downAfter is how long a store may be silent before it counts as down.
	downAfter time.Duration
	// replicas is the configured number of voters per shard, zero for the default.
	replicas    int
	weightScale WeightScale
	// txnSyncOff is set if stores may answer the steps of a transaction without syncing them to disk (setting
	// txn.sync).
	txnSyncOff bool
	// durabilityPlan tracks the latest change of the durability settings, such as wal.sync. It is nil if they have
	// never changed.
	durabilityPlan *metapb.DurabilityPlan
	// majority caches how many shards lack the rule R96. It is nil when they must be counted again.
	majority *MajorityFacts

	stores map[ident.StoreID]*store
	// shards and the next two maps are keyed by shard ID (split.go):
	//
	//   - "shards" has the shards that serve requests.
	//   - "dormant" has those that do not, such as a shard that a split has replaced.
	//   - "splits" has those that are being split. Each of them is also in one of the other two maps.
	shards, dormant, splits map[ident.ShardID]*shard
	splitLimits             SplitLimits
	// sorted caches the shards in the order of their IDs. The field byRange caches them in the order of their hash
	// ranges. Each list is nil when it must be rebuilt.
	sorted, byRange []*shard
	// medianWrite is the median write latency of the stores at the last survey.
	medianWrite time.Duration
	// fences counts the fences that NextFence has issued since this driver became the leader.
	fences uint64
	// storesVersion grows with every change of a store's record. It keeps growing when another driver becomes the
	// leader.
	storesVersion uint64
	// bootstrapped is set once all initial shards are recorded.
	bootstrapped bool
	levels       levels
	// stopGrant is the latest permission for a store to stop. It may have expired.
	stopGrant StopGrant

	pds     []string
	domains []string // the setting placement.labels, for routers
	routers map[Attachment]*pdpb.RouterReport
	// attachments counts the connections that routers have made to this driver. Each new connection takes the count
	// as its ID.
	attachments    Attachment
	roster         map[RouterID]rosterEntry
	refusedRouters map[RouterCaller]RefusedRouter
	namespaces     namespaces
	// contacts tracks the stores and routers that have called a placement driver of the wrong cluster. The value is
	// the time of the latest such call.
	contacts map[Contact]time.Time
	// conflicts lists, by address, the processes that the driver has refused because they may be running on a copy of
	// a store's data directory.
	conflicts map[string]Conflict

	// These fields let the driver send a router only what is new to it. The counter "changes" grows with every change
	// of routing information. Whenever the list of stores, drivers or routers changes, the counter's value is saved
	// in directoryChanged. The field shard.changed does the same for a shard's route.
	changes          uint64
	directoryChanged uint64
	// rangesChanged says when the shards' hash ranges last changed, as in a split. It is a value of View.changes. A
	// router whose routes are older needs the whole route table instead of an update.
	rangesChanged uint64
	byChange      []*shard // the shards that have had a route, in the order of shard.changed
}

// Attachment identifies a router for as long as the router stays connected to this driver.
type Attachment uint64

type store struct {
	// rebuildAdvancedAt is when the rebuild of any suspended replica on this store last made progress.
	rebuildAdvancedAt time.Time

	record  *metapb.Store
	version uint64 // the etcd revision of the store's record

	// session identifies the store's newest heartbeat stream. It is zero if the store has had no stream in this term.
	session uint64
	// hasFullReport is set once the store has listed all its replicas on its current heartbeat stream. Until then,
	// the "replicas" map may be incomplete.
	hasFullReport bool
	fullReportAt  time.Time
	lastReport    time.Time
	stats         *pdpb.StoreStats
	replicas      map[ident.ShardID]*pdpb.ReplicaReport
	// hosts holds the shards that this store may host, according to their records in etcd.
	hosts       map[ident.ShardID]*shard
	storeHealth storeHealth
	// joined is when the store first registered. It is zero if that was before this driver became the leader.
	joined time.Time
	// absent becomes true when the store's heartbeat stream ends. It becomes false when the store has reconnected and
	// listed all its replicas.
	absent bool
	// scheduled holds this store's current instructions for moving replicas and leaders.
	scheduled []*pdpb.Order
	// newest is the highest feature level that the store supports, as reported on its current heartbeat stream.
	newest level.Level
	// synced is the highest RocksDB sequence number that the store has reported as synced to disk since it last
	// started. If the store restarts with less, its data directory is an old copy.
	synced uint64
	// oldCopy is set if the store's last registration was refused because its data directory is an old copy. The
	// store's next report clears it.
	oldCopy error
	// replace is the store's request to rejoin as a new store, because its data directory is unusable. It is nil if
	// there was no such request, or if the store has sent a report since.
	replace *replaceRequest
	// laggedAt is when a replica on this store was last seen far behind its leader.
	laggedAt time.Time
}

type shard struct {
	record     *metapb.Shard
	leaderView leaderView
	catchUps   []*catchUp
	commits    commitMarks
	room       roomVerification
	// updatedAt is when this driver last saw the shard's record in etcd change.
	updatedAt time.Time
	// orphaned is set while the driver has lost track of the shard's leader. That happens when this driver begins to
	// lead, when the shard is recovered, and when the leader's store disconnects. The next report from a leader
	// clears it.
	orphaned bool
	// lastLed is when a replica last reported that it leads the shard. Before the first such report, it is when this
	// driver first saw the shard's current generation.
	lastLed time.Time
	// sealingSince is when this driver learned that a recovery is sealing the generation. lastSeal is when a store
	// last reported a new seal in the current attempt.
	sealingSince, lastSeal time.Time
	traffic                traffic
	contention             contention
	majority               shardMajority
	// away tracks the shard's missing replicas, and when each went missing. A replica is missing if it belongs to the
	// Raft group, but its store does not run it. Only connected stores are considered, because the replica of another
	// store may come back when the store does.
	away peerTimers
	// stalled tracks the voters that hold up the removal of another store.
	stalled peerTimers
	// The field "end" is set once a store reports that a split has replaced this shard with its children. It
	// identifies the log entry that completed the split. Only the newest report is kept.
	end  *pdpb.EndProof
	pace splitPace

	route   *pdpb.Route
	changed uint64
}

// New returns an empty View for a driver that has just become the leader.
func New(cluster ident.ClusterID, settings *pdpb.ClusterSettings, revision uint64, now time.Time) *View {
	return &View{
		cluster:   cluster,
		settings:  settings,
		revision:  revision,
		began:     now,
		timing:    DefaultTiming,
		downAfter: DefaultDownAfter,
		stores:    make(map[ident.StoreID]*store),
		shards:    make(map[ident.ShardID]*shard),
		dormant:   make(map[ident.ShardID]*shard),
		splits:    make(map[ident.ShardID]*shard),
		routers:   make(map[Attachment]*pdpb.RouterReport),
		roster:    make(map[RouterID]rosterEntry),

		refusedRouters: make(map[RouterCaller]RefusedRouter),
	}
}

// SetDownAfter sets how long a store may be silent before it counts as down.
func (v *View) SetDownAfter(d time.Duration) { v.downAfter = d }

// SetReplicas sets how many voters each shard should have, zero for the default.
func (v *View) SetReplicas(n int) { v.replicas = n }

// ApplyStore puts a store's record into the view, unless the view already has this version or a later one. The
// version is the record's etcd revision. If the record shows a restart, the view stops accepting reports from the
// store's old heartbeat stream.
//
// Apply the records of all stores in ascending order of version. The driver sends out the list of stores only when
// the highest version grows. A record that is applied late might never be sent.
func (v *View) ApplyStore(record *metapb.Store, version uint64) {
	id := ident.StoreID(record.Id)
	s := v.stores[id]
	if s == nil {
		s = &store{replicas: make(map[ident.ShardID]*pdpb.ReplicaReport), hosts: make(map[ident.ShardID]*shard)}
		v.stores[id] = s
		// The view may have loaded some shards before this store. Find the ones that the store may host, and add them
		// to s.hosts.
		for shard, sh := range v.shards {
			if sh.mayHost(id) {
				s.hosts[shard] = sh
			}
		}
	}
	if s.record != nil && version <= s.version {
		return
	}
	if s.record.GetBoot() != record.Boot || record.State == metapb.StoreState_STORE_STATE_REMOVED {
		s.session++
		s.hasFullReport = false
		s.synced = 0
	}
	s.record, s.version = record, version
	if s.wasRemoved() {
		clear(s.replicas) // Forget the store's replicas here, because a removed store sends no more reports.
	}
	v.storesVersion = max(v.storesVersion, version)
	v.touchDirectory()
}

// Register applies the record of a store that has just registered.
//
// For a new store, it also starts the timeout after which a silent store counts as down. Later registrations do not
// restart the timeout. If they did, a store in a crash loop would never count as down.
func (v *View) Register(record *metapb.Store, version uint64, now time.Time) {
	id := ident.StoreID(record.Id)
	_, known := v.stores[id]
	v.ApplyStore(record, version)
	if !known {
		v.stores[id].joined = now
	}
}

// ApplyShard stores a shard's record from etcd in the view, and updates the shard's route.
func (v *View) ApplyShard(record *metapb.Shard, now time.Time) {
	id := ident.ShardID(record.Id)
	sh := v.anyShard(id)
	if sh == nil {
		sh = &shard{}
	}
	was := sh.record
	if sh.record == nil || sh.record.Generation < record.Generation {
		sh.lastLed = now
		sh.orphaned = record.Generation > 0 && (was == nil || was.Generation > 0)
	}
	if sh.record.GetSeal().GetAttempt() < record.GetSeal().GetAttempt() {
		sh.sealingSince, sh.lastSeal = now, now
	}
	for _, former := range sh.record.GetStores() {
		if s := v.stores[ident.StoreID(former)]; s != nil {
			delete(s.hosts, id)
		}
	}
	sh.record, sh.updatedAt = record, now
	v.file(sh, was, now)
	v.byRange = nil
	for _, host := range record.Stores {
		if s := v.stores[ident.StoreID(host)]; s != nil && record.Serves() {
			s.hosts[id] = sh
		}
	}
	v.refreshRoute(sh)
}

// SetBootstrapped records that all initial shards are in etcd.
func (v *View) SetBootstrapped() { v.bootstrapped = true }

// Bootstrapped reports whether all initial shards are recorded.
func (v *View) Bootstrapped() bool { return v.bootstrapped }

// StoreIDs lists the registered stores that were not removed.
func (v *View) StoreIDs() []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if s.record.State != metapb.StoreState_STORE_STATE_REMOVED {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// RunningStores lists the running stores, on which the initial shards can be placed. It omits stores that have
// registered but do not run: if such a store never returned, the shards placed on it could not start.
func (v *View) RunningStores(now time.Time) []ident.StoreID {
	return slices.DeleteFunc(v.StoreIDs(), func(id ident.StoreID) bool {
		s := v.stores[id]
		return !s.hasFullReport || s.absent || !v.connected(s, now)
	})
}

// OverLimit checks whether the given stores can hold a new cluster's initial shards. The first result is the number
// of replicas that each store must be able to take. The second lists the stores with a lower --max-replicas.
//
// Such a store would refuse some replicas. The affected shards would never get a leader, and so could not be moved to
// another store.
func (v *View) OverLimit(stores []ident.StoreID) (need int, overLimit []ident.StoreID) {
	if len(stores) == 0 {
		return 0, nil
	}
	shards, replicas := int(v.settings.GetShards()), min(int(v.settings.GetReplicationFactor()), len(stores))
	need = shards/len(stores)*replicas + min(shards%len(stores), replicas)
	for _, id := range stores {
		if most := int(v.stores[id].stats.GetMaxReplicas()); most > 0 && need > most {
			overLimit = append(overLimit, id)
		}
	}
	return need, overLimit
}

// StoresVersion returns the version of the list of stores. It grows whenever a store's record changes.
func (v *View) StoresVersion() uint64 { return v.storesVersion }

// Stores returns the records of all stores, and the version of that list.
func (v *View) Stores() (version uint64, stores []*metapb.Store) {
	for _, s := range v.sortedStores() {
		stores = append(stores, s.record)
	}
	return v.storesVersion, stores
}

func (v *View) sortedStores() []*store {
	all := make([]*store, 0, len(v.stores))
	for _, s := range v.stores {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b *store) int { return cmp.Compare(a.id(), b.id()) })
	return all
}

// sortedShards lists the shards by id. Callers must not modify the list.
func (v *View) sortedShards() []*shard {
	if v.sorted == nil {
		v.sorted = sortShards(v.shards)
	}
	return v.sorted
}

// shardOfHash returns the shard that serves a hash, nil if none does.
func (v *View) shardOfHash(hash uint32) *shard {
	if v.byRange == nil {
		v.byRange = slices.SortedFunc(maps.Values(v.shards), func(a, b *shard) int {
			return cmp.Compare(a.record.GetRange().GetLast(), b.record.GetRange().GetLast())
		})
	}
	i, _ := slices.BinarySearchFunc(v.byRange, hash, func(sh *shard, hash uint32) int { return cmp.Compare(sh.record.GetRange().GetLast(), hash) })
	if i == len(v.byRange) || v.byRange[i].record.GetRange().GetFirst() > hash {
		return nil
	}
	return v.byRange[i]
}

func sortShards(shards map[ident.ShardID]*shard) []*shard {
	return slices.SortedFunc(maps.Values(shards), func(a, b *shard) int { return cmp.Compare(a.id(), b.id()) })
}

func (s *store) id() ident.StoreID  { return ident.StoreID(s.record.Id) }
func (sh *shard) id() ident.ShardID { return ident.ShardID(sh.record.Id) }

// state returns the store's current state. That is the state recorded in etcd, unless the store has been silent long
// enough to count as disconnected or down. Silence is measured from the latest of three events: the store's last
// report, its first registration, and this driver's election. A store with a successor is down at once, and a store
// that has not reported to this driver is at least disconnected. A removed store stays removed.
func (v *View) state(s *store, now time.Time) metapb.StoreState {
	if s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
		return s.record.State
	}
	switch silence := v.silence(s, now); {
	case silence > v.downAfter, v.successorOf(s, now) != nil:
		return metapb.StoreState_STORE_STATE_DOWN
	case silence > v.timing.Disconnected || s.lastReport.IsZero():
		return metapb.StoreState_STORE_STATE_DISCONNECTED
	}
	return s.record.State
}

func (v *View) silence(s *store, now time.Time) time.Duration {
	return now.Sub(cmp.Or(s.lastReport, s.joined, v.began))
}

func (v *View) unresponsive(s *store, now time.Time) bool {
	return v.silence(s, now) > cmp.Or(v.timing.Unresponsive, unresponsiveAfter)
}

func (v *View) connected(s *store, now time.Time) bool {
	return s != nil && !s.lastReport.IsZero() && v.silence(s, now) <= v.timing.Disconnected
}
