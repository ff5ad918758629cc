package pdpb

// SplitConsequence is a warning that an administrator must confirm before a split, or before turning automatic splits
// on. It applies while the cluster or a router does not support transactions over several shards (S28).
const SplitConsequence = "An atomic batch or MSETNX over several tags works only while its keys share a shard, " +
	"and fails with CROSS_SHARD once a split separates them. Routers count such requests in miruvor_router_multi_hash_atomic_batches_total."
