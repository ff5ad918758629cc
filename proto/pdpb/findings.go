package pdpb

// The kinds of Finding. docs/operations/monitoring.md explains each.
const (
	FindingStoreLink         = "store_link"
	FindingRouterLink        = "router_link"
	FindingLinksPending      = "links_pending"
	FindingStoreMissing      = "store_missing"
	FindingStoreSucceeded    = "store_succeeded"
	FindingRouterLost        = "router_lost"
	FindingReplicaRebuilding = "replica_rebuilding"
	FindingSyncLagWaived     = "sync_lag_waived"
	FindingRoomNeeded        = "room_needed"
	FindingConflict          = "conflict"
	FindingTxnStuck          = "txn_stuck"
	FindingQuotaIgnored      = "quota_ignored"

	FindingDurabilityChanging = "durability_changing"
	FindingLeasesChanging     = "leases_changing"
	// FindingFlagIgnored is only a notice, unless the ignored flag promises that a power failure loses no writes.
	FindingFlagIgnored = "flag_ignored"

	NoticeStoreAvoided = "store_avoided"
	NoticeStopGranted  = "stop_granted"

	FindingBackupLate = "backup_late"
	// FindingBackupLacksBase is only a notice while the full backup that serves as the base is being written.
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

	NoticeKeyspacesBlocked  = "keyspaces_blocked"
	NoticeNamespaceRemoving = "namespace_removing"
	NoticeNamespaceFull     = "namespace_full"
	NoticeNamespaceHot      = "namespace_hot"
	NoticeNamespaceShared   = "namespace_shared"

	NoticeIsolationUnused      = "isolation_unused"
	NoticeIsolationEndedSplits = "isolation_ended_splits"

	NoticeSplitOneNamespace = "split_one_namespace"
	NoticeSplitOff          = "split_off"
	NoticeSplitOneTag       = "split_one_tag"
	NoticeSplitNeedsStores  = "split_needs_stores"
	NoticeSplitUnderScans   = "split_under_scans"
	NoticeSplitFailing      = "split_failing"
)

// SplitNotices lists the kinds of notices about shards that should split and do not.
func SplitNotices() []string {
	return []string{NoticeSplitOff, NoticeSplitOneTag, NoticeSplitOneNamespace, NoticeSplitNeedsStores, NoticeSplitUnderScans, NoticeSplitFailing}
}
