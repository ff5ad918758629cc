package pdpb

// These are the kinds of Finding, which is an issue or a notice in the cluster's health report.
// `make reference` copies their comments into docs/reference/health.md.
// The name sync_lag_waived is reserved, because earlier releases gave it another meaning.
const (
	FindingStoreLink         = "store_link"         // a store cannot reach another that runs
	FindingRouterLink        = "router_link"        // a router cannot reach a store that runs
	FindingLinksPending      = "links_pending"      // links between stores have been down for less than 4 s, as after a start
	FindingStoreMissing      = "store_missing"      // a store is disconnected or down
	FindingStoreSucceeded    = "store_succeeded"    // a new store is taking the place of this one
	FindingRouterLost        = "router_lost"        // a router fell silent without announcing a stop
	FindingRouterRefused     = "router_refused"     // the placement driver gives a router no routes or no users
	FindingRequestsTimeOut   = "requests_time_out"  // the requests of routers keep timing out
	FindingReplicaRebuilding = "replica_rebuilding" // a suspended replica is being rebuilt from a good copy
	FindingWritesWait        = "writes_wait"        // a shard refuses writes with BUSY, because its majority needs a replica that is being rebuilt
	FindingRoomNeeded        = "room_needed"        // a store has no room for a second copy of a shard that it must rebuild
	FindingConflict          = "conflict"           // processes disagree about the cluster's past, as after a start on copied volumes
	FindingFreeze            = "freeze"             // the scripts of a user hold back the expiry of keys for long; the entry has one of the shards
	FindingTxnStuck          = "txn_stuck"          // a transaction has held locks for over 10 s; the entry has the shard that decides it
	FindingShardTimeAhead    = "shard_time_ahead"   // the time of shards is ahead of the stores' clocks, so their keys do not expire
	FindingKeysExpiredEarly  = "keys_expired_early" // clocks that were ahead may have ended TTLs early

	FindingDurabilityChanging = "durability_changing" // a change of the durability waits for stores or shards
	NoticeMajorityPending     = "majority_pending"    // in the default mode, only leaders sync the writes of some shards, as before feature level 16
	FindingLeasesChanging     = "leases_changing"     // a change of reads.lease waits for stores, or must be repeated
	// FindingFlagIgnored means that a daemon's flag has no effect, because the cluster's settings differ from it.
	// That is only a note, unless the flag asks for writes to survive a power failure and the settings do not
	// guarantee that.
	FindingFlagIgnored = "flag_ignored"

	NoticeStoreAvoided = "store_avoided" // a slow or unsteady store gets no leaders or new replicas
	NoticeStopGranted  = "stop_granted"  // a store holds the grant to stop
	NoticeLeaderWeight = "leader_weight" // an administrator has set a store's weight for leaders

	FindingDrainStuck  = "drain_stuck"   // a store is being drained, and some of its replicas cannot leave
	NoticeReplicasStay = "replicas_stay" // a store has the weight 0, and some of its replicas cannot leave

	FindingBackupLate = "backup_late" // a continuous backup writes no deltas
	// FindingBackupLacksBase means that a continuous backup cannot restore the present. That is only a note while
	// the first base of a chain is being written.
	FindingBackupLacksBase = "backup_lacks_base"
	NoticeBackupFailed     = "backup_failed"      // a backup process has met an error, and will try again
	NoticeBackupBroken     = "backup_chain_ended" // a continuous backup has begun a new chain
	FindingRolledBack      = "rolled_back"        // the cluster has gone back, and lacks writes that its continuous backup has

	FindingReplicaDiffers   = "replica_differs"   // a replica holds other data than the majority
	FindingReplicasDisagree = "replicas_disagree" // replicas differ, and no majority agrees
	FindingKeptCopy         = "kept_copy"         // a store keeps a copy that may hold writes which the cluster lacks

	FindingReadOnly       = "read_only"       // the cluster was made read-only
	NoticeStandby         = "standby"         // the cluster is a standby
	FindingStandbyLate    = "standby_late"    // the standby is behind or half loaded, or may lack keys
	FindingStandbyStopped = "standby_stopped" // the standby has stopped, and needs a decision

	FindingNamespaceRestoring = "namespace_restoring" // a namespace is closed while a backup replaces its keys

	FindingEtcdHeadLost  = "etcd_head_lost"  // the record with the revision of an etcd is missing or damaged
	FindingEtcdTrimLag   = "etcd_trim_lag"   // the compacted history of an etcd is not being removed in time
	NoticeEtcdDurability = "etcd_durability" // the cluster serves an etcd in the fast mode, so it is less durable than etcd

	NoticeKeyspacesBlocked  = "keyspaces_blocked"  // keys with reserved prefixes prevent databases and namespaces
	NoticeNamespaceRemoving = "namespace_removing" // a namespace is being removed
	NoticeNamespaceFull     = "namespace_full"     // a namespace has reached its quota of keys or storage
	NoticeNamespaceHot      = "namespace_hot"      // a namespace of one shard gets so many requests that it should be spread
	NoticeNamespaceLarge    = "namespace_large"    // a namespace of one shard is so large that it should be spread
	NoticeNamespaceShared   = "namespace_shared"   // a busy or large namespace shares its shard with others

	NoticeSpreading        = "namespace_spreading" // a namespace is being spread
	FindingSpreadAbandoned = "spread_abandoned"    // the command that spreads a namespace has stopped before its end

	NoticeLimitRefusals = "limit_refusals" // Redis commands keep meeting a limit that Redis lacks

	NoticeIsolationUnused      = "isolation_unused"       // the shard of an isolated namespace has outlived it
	NoticeIsolationEndedSplits = "isolation_ended_splits" // isolations have filled a store with replicas, so its shards do not split

	NoticeManyShards = "many_shards" // the stores have more replicas than split.max-replicas, as after shrinking the cluster

	NoticeSplitOneNamespace = "split_one_namespace" // a shard does not split, because one namespace holds most of it
	NoticeSplitOff          = "split_off"           // a shard is above split.bytes, and automatic splits are off
	NoticeSplitOneTag       = "split_one_tag"       // a shard does not split, because one key or tag holds most of it
	NoticeSplitNeedsStores  = "split_needs_stores"  // a store has split.max-replicas, or no room for twice the size of a shard
	NoticeSplitUnderScans   = "split_under_scans"   // splits wait, because short scans over all shards were over 5 % of a day's requests
	NoticeSplitFailing      = "split_failing"       // three attempts to split a shard were aborted
)

// SplitNotices lists the kinds of health notice that explain why a shard is not being split although it needs to be.
func SplitNotices() []string {
	return []string{NoticeSplitOff, NoticeSplitOneTag, NoticeSplitOneNamespace, NoticeSplitNeedsStores, NoticeSplitUnderScans, NoticeSplitFailing}
}
