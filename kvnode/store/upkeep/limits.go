package upkeep

import "time"

const (
	// sweepTicks is the interval, a second, at which a runner visits all its replicas, including quiesced ones.
	sweepTicks = 20
	// maxRaises bounds the shards whose feature level a store raises in each interval of sweepTicks, so that quiesced
	// groups do not all wake at once (L9).
	maxRaises = 64
	// garbageStuckAfter is the age at which the unreclaimed nodes of collections become a health problem. The current
	// leader must also have seen garbage for that long. Otherwise every start after a long outage would report the
	// problem.
	garbageStuckAfter = 10 * time.Minute
)
