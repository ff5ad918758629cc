package pdpb

// TxnSyncConsequence is what an administrator confirms before turning txn.sync off.
const TxnSyncConsequence = "With txn.sync off, a power failure of several stores can leave half of a transaction: " +
	"applied in one shard and missing in another."
