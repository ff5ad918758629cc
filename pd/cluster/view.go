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
// Two sources describe a shard, and neither is enough. Its record in etcd is durable, but only
// says what is allowed: the generation, and the stores that may host a voter. Who leads and who
// is a member is decided by Raft, and reaches the driver in the stores' reports, which are late,
// and ordered only within one store. The view holds both. It keeps no queue of work: routes,
// instructions and recovery steps are computed from the current state whenever they are
// asked for. A lost instruction is therefore sent again, and a new leader needs no handover.
//
// The owner drives a view in these steps:
//
//  1. New starts a term, and ApplyStore and ApplyShard load the records.
//  2. Connect opens a store's session, and ApplyReport takes its reports. The first is full, the
//     others list what changed.
//  3. Instructions and Routes say what to send. Due, Resolutions, SplitSteps and DueLevel propose
//     the next records. Snapshot gives the schedulers their input, and Inspect gives pd/health its facts.
//  4. The owner writes a proposed record to etcd, and then applies it as in step 1.
//
// Invariants:
//
//   - The view holds no record that etcd lacks. Instructions derive from records, so a store
//     never acts on a decision that the next leader would not find (R23).
//   - Reports do not outlive the term. Until a store's session has sent its full report, the
//     store gets no instruction, and a missing replica means "unknown", not "absent".
//   - A store has one valid session. A newer stream, boot or removal ends the older one, so its
//     late reports are refused.
//   - A shard's known leader never goes back to an earlier generation or Raft term (leaderView),
//     so a late report cannot replace a newer one from another store.
//   - Records, reports and routes are replaced, never modified. The owner may therefore send
//     what a method returned after it has released its lock.
//
// Two orders matter: a record is applied only after etcd has stored it, and store records are
// applied in the order of their revisions (see ApplyStore).
//
// A View is not safe for concurrent use, not even by queries: some of them update caches and timers.
type View struct {
	cluster  ident.ClusterID
	settings *pdpb.ClusterSettings
	// revision is the number that identifies this term. It is the first part of every route version.
	revision uint64
	began    time.Time
	timing   Timing
	// downAfter is how long a store may be silent before it counts as down.
	downAfter time.Duration
	// replicas is the configured number of voters per shard, zero for the default.
	replicas int
	// txnSyncOff is set while the setting txn.sync is off.
	txnSyncOff bool
	// durabilityPlan is nil until the durability has been changed.
	durabilityPlan *metapb.DurabilityPlan

	stores map[ident.StoreID]*store
	// shards holds the shards that serve, and the map dormant holds all others. The map splits holds the parents of
	// the splits that are under way. Each such parent is also in one of the first two maps (split.go).
	shards, dormant, splits map[ident.ShardID]*shard
	splitLimits             SplitLimits
	// sorted caches the shards in the order of their IDs. The field byRange caches them in the order of their hash
	// ranges. Each list is nil when it must be rebuilt.
	sorted, byRange []*shard
	// medianWrite is the median write latency of the stores at the last cluster snapshot.
	medianWrite time.Duration
	// fences counts the fences given in this term.
	fences uint64
	// storesVersion grows with every change of a store's record. Its values can be compared across terms.
	storesVersion uint64
	// bootstrapped is set once all initial shards are recorded.
	bootstrapped bool
	levels       levels
	// stopGrant is the latest permission for a store to stop. It may have expired.
	stopGrant StopGrant

	pds     []string
	routers map[Attachment]*pdpb.RouterReport
	// attachments counts routers attached so far.
	attachments Attachment
	roster      map[RouterID]rosterEntry
	// hasStorageQuotas is set if the access policy has a quota of storage.
	hasStorageQuotas bool
	namespaces       namespaces
	// contacts holds the time of the latest contact of each kind with other clusters.
	contacts map[Contact]time.Time
	// conflicts holds, by address, the latest refusal of each process that may be running on a copy of a store's
	// data.
	conflicts map[string]Conflict

	// changes counts the changes that watchers of routes must receive. The field directoryChanged is the value of
	// this counter at the last change of the lists of stores, drivers and routers. Each shard likewise remembers the
	// value at its own last change.
	changes          uint64
	directoryChanged uint64
	// rangesChanged is the value that the field changes had when a shard last took over the range of another shard.
	rangesChanged uint64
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
	// hasFullReport is set once the current session has sent its full report. Until then, the map of replicas may be
	// incomplete.
	hasFullReport bool
	fullReportAt  time.Time
	lastReport    time.Time
	stats         *pdpb.StoreStats
	replicas      map[ident.ShardID]*pdpb.ReplicaReport
	// hosts are the shards whose records list this store.
	hosts       map[ident.ShardID]*shard
	storeHealth storeHealth
	// joined is when the store first registered. It is zero if that was before this term.
	joined time.Time
	// absent is set from the end of the store's session until a new session sends its full report.
	absent bool
	// scheduled holds the instructions that placement currently has for this store.
	scheduled []*pdpb.Order
	// newest is the highest feature level that the store has reported in its session.
	newest level.Level
	// synced is the highest sequence number that the store has reported as synced to disk since it last started.
	synced uint64
	// oldCopy is the error with which the store's last registration was refused. It is nil if the store has reported
	// since.
	oldCopy error
	// replace is the store's request to be replaced. It is nil if there was none, or if the store has reported since.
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
	// updatedAt is when this driver last saw the record change.
	updatedAt time.Time
	// orphaned is set if no leader has reported since this term began, since a recovery, or since the stream of the
	// last leader ended.
	orphaned bool
	// lastLed is when a replica last reported that it leads. If none has, it is when this driver learned of the
	// generation.
	lastLed time.Time
	// sealingSince is when this driver learned that a recovery is sealing the generation. lastSeal is when a store
	// last reported a new seal in the current attempt.
	sealingSince, lastSeal time.Time
	traffic                traffic
	contention             contention
	// away holds the members that are missing although their stores are connected. The value is when the member went
	// missing.
	away map[ident.PeerID]time.Time
	// end is the newest proof that the shard has ended in a split.
	end  *pdpb.EndProof
	pace splitPace

	route   *pdpb.Route
	changed uint64
}

// New makes the view of a term that begins now.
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
	}
}

// SetDownAfter sets how long a store may be silent before it counts as down.
func (v *View) SetDownAfter(d time.Duration) { v.downAfter = d }

// SetReplicas sets how many voters each shard should have, zero for the default.
func (v *View) SetReplicas(n int) { v.replicas = n }

// ApplyStore applies a store's record, unless a later version is known. The version is the record's etcd revision.
// Records of different stores must arrive in version order. Otherwise a store might receive an incomplete list of
// stores and believe it complete. If the record shows that the store has restarted, the store's previous session
// ends.
func (v *View) ApplyStore(record *metapb.Store, version uint64) {
	id := ident.StoreID(record.Id)
	s := v.stores[id]
	if s == nil {
		s = &store{replicas: make(map[ident.ShardID]*pdpb.ReplicaReport), hosts: make(map[ident.ShardID]*shard)}
		v.stores[id] = s
		for shard, sh := range v.shards { // empty if the stores are loaded before the shards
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
		clear(s.replicas) // a removed store sends no report that would clear them
	}
	v.storesVersion = max(v.storesVersion, version)
	v.touchDirectory()
}

// Register applies the record of a store that has just registered. A new store counts as silent from now on.
// Registering does not reset the silence of a known store, so that a store which fails at each start still becomes
// down.
func (v *View) Register(record *metapb.Store, version uint64, now time.Time) {
	id := ident.StoreID(record.Id)
	_, known := v.stores[id]
	v.ApplyStore(record, version)
	if !known {
		v.stores[id].joined = now
	}
}

// ApplyShard applies a shard's record.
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

// OverLimit returns the largest number of replicas that the initial shards would put on one store, and the stores
// whose limit is below that number. A shard that such a store refuses would never get a leader, and so could not be
// moved.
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

// StoresVersion is the version that Stores would return.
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

// state returns the store's recorded state, or disconnected or down if the store is silent. A store that has not
// reported in this term counts as silent since the term began, or since it first registered.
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

func (v *View) connected(s *store, now time.Time) bool {
	return s != nil && !s.lastReport.IsZero() && v.silence(s, now) <= v.timing.Disconnected
}
