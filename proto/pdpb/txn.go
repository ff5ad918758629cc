package pdpb

// TxnSyncConsequence is the warning that an administrator must confirm before turning off the setting txn.sync.
const TxnSyncConsequence = "With txn.sync off, a power failure of several stores can leave half of a transaction: " +
	"applied in one shard and missing in another."
