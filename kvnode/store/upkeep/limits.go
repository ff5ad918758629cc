package upkeep

import "time"

const (
	// sweepTicks is how often all replicas, including quiesced ones, are checked for background work: once a second.
	sweepTicks = 20
	// maxRaises limits how many shards per second a store raises to a higher feature level. Each raise wakes an idle
	// Raft group, and the groups should not all wake at once (L9). As many may begin a change of their majority sync (R96).
	maxRaises = 64
	// A store reports a problem if the nodes of a deleted collection, or an expired key, have waited this long.
	garbageStuckAfter, expiryBehindAfter = 10 * time.Minute, 5 * time.Minute
	// slowMs is the shortest delay that counts as an interruption. Clients of etcd renew its shortest lease 1.3 s before
	// the deadline.
	slowMs = 1000
	// maxReconnectMs bounds how long the loss of all routers counts after their return. With the grace period, that
	// covers the pauses of gRPC in an outage of a minute.
	maxReconnectMs = 40_000
	// maxCommandsPerStep lets a step keep up with 65,536 writes in flight to one shard.
	maxCommandsPerStep = 256
)
