package pdpb

// These are the kinds of Finding, which is an issue or a notice in the cluster's health report.
// docs/operations/monitoring.md explains each.
const (
	FindingStoreLink         = "store_link"
	FindingRouterLink        = "router_link"
	FindingLinksPending      = "links_pending"
	FindingStoreMissing      = "store_missing"
	FindingStoreSucceeded    = "store_succeeded"
	FindingRouterLost        = "router_lost"
	FindingRequestsTimeOut   = "requests_time_out"
	FindingReplicaRebuilding = "replica_rebuilding"
	FindingSyncLagWaived     = "sync_lag_waived"
	FindingRoomNeeded        = "room_needed"
	FindingConflict          = "conflict"
	FindingTxnStuck          = "txn_stuck"
	FindingShardTimeAhead    = "shard_time_ahead"
	FindingKeysExpiredEarly  = "keys_expired_early"
	FindingQuotaIgnored      = "quota_ignored"

	FindingDurabilityChanging = "durability_changing"
	FindingLeasesChanging     = "leases_changing"
	// FindingFlagIgnored means that a placement driver's command-line flag has no effect. Usually the cluster still
	// counts as healthy. It counts as unhealthy if the flag asks for writes to survive a power failure, but the
	// actual settings do not guarantee that.
	FindingFlagIgnored = "flag_ignored"

	NoticeStoreAvoided = "store_avoided"
	NoticeStopGranted  = "stop_granted"

	FindingBackupLate = "backup_late"
	// FindingBackupLacksBase means that incremental backups are being taken, but there is no full backup to apply
	// them to. If the full backup is already being written, the cluster still counts as healthy.
	FindingBackupLacksBase = "backup_lacks_base"
	NoticeBackupFailed     = "backup_failed"
	NoticeBackupBroken     = "backup_chain_ended"

	FindingReplicaDiffers   = "replica_differs"
	FindingReplicasDisagree = "replicas_disagree"
	FindingKeptCopy         = "kept_copy"

	FindingReadOnly       = "read_only"
	NoticeStandby         = "standby"
	FindingStandbyLate    = "standby_late"
	FindingStandbyStopped = "standby_stopped"

	FindingNamespaceRestoring = "namespace_restoring"

	NoticeKeyspacesBlocked  = "keyspaces_blocked"
	NoticeNamespaceRemoving = "namespace_removing"
	NoticeNamespaceFull     = "namespace_full"
	NoticeNamespaceHot      = "namespace_hot"
	NoticeNamespaceLarge    = "namespace_large"
	NoticeNamespaceShared   = "namespace_shared"

	NoticeSpreading        = "namespace_spreading"
	FindingSpreadAbandoned = "spread_abandoned"

	NoticeLimitRefusals = "limit_refusals"

	NoticeIsolationUnused      = "isolation_unused"
	NoticeIsolationEndedSplits = "isolation_ended_splits"

	NoticeSplitOneNamespace = "split_one_namespace"
	NoticeSplitOff          = "split_off"
	NoticeSplitOneTag       = "split_one_tag"
	NoticeSplitNeedsStores  = "split_needs_stores"
	NoticeSplitUnderScans   = "split_under_scans"
	NoticeSplitFailing      = "split_failing"
)

// SplitNotices lists the kinds of health notice that explain why a shard is not being split although it needs to be.
func SplitNotices() []string {
	return []string{NoticeSplitOff, NoticeSplitOneTag, NoticeSplitOneNamespace, NoticeSplitNeedsStores, NoticeSplitUnderScans, NoticeSplitFailing}
}
