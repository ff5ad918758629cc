package upkeep

import "time"

const (
	// sweepTicks is how often all replicas, including quiesced ones, are checked for background work: once a second.
	sweepTicks = 20
	// maxRaises limits how many shards per second a store raises to a higher feature level. Each raise wakes an idle
	// Raft group, and the groups should not all wake at once (L9).
	maxRaises = 64
	// garbageStuckAfter is the time allowed for freeing the disk space of a deleted collection. After that, the store
	// reports a health problem. The time counts from the deletion, or from when the current leader began to free
	// space, whichever is later. So a store does not report the problem right after a long outage.
	garbageStuckAfter = 10 * time.Minute
)
