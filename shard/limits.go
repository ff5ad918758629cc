package shard

// For age.go.
const (
	// MaxAgeTicks is the largest value that AgeTicks returns.
	MaxAgeTicks = 2
)

// For catchup_pace.go. The times are for the store's tick of 50 ms.
const (
	// paceWindowTicks (10 s) is the window over which a follower's catch-up is measured. It covers several reads of
	// the spill, even if hundreds of shards share the spill's read rate.
	paceWindowTicks = 200
	// paceAfterWindows is the number of consecutive windows in which a lagging follower must fail to gain on the log
	// before writers are slowed. The delay lets a burst of writes, or the cold start of a follower, pass.
	paceAfterWindows = 3
	// minPaceBytesPerTick (320 KiB/s) is the lowest rate to which writes are slowed, so that a shard with a slow
	// follower stays usable.
	minPaceBytesPerTick = 16 << 10
)

// For failover.go.
const (
	// staggerTicks is the delay between the campaigns of two successive candidates after a leader's crash. One tick
	// would be too short, because the stores do not tick in phase.
	staggerTicks = 2
)

// For heartbeats.go.
const (
	// One in every keptHeartbeatEvery heartbeats is sent even if it could be omitted. Followers of earlier releases
	// learn only from heartbeats which index all members have reached.
	keptHeartbeatEvery = 5
)

// For fitness.go.
const (
	// leaderlessTimeouts is how many election timeouts a replica that is unfit to lead waits before it campaigns. It
	// must exceed 2, the longest randomized timeout, so that the other replicas campaign first.
	leaderlessTimeouts = 3
)

// For lease.go.
const (
	// Clocks may differ in their rates by one part in driftParts.
	driftParts = 10
)

// For replica.go.
const (
	// Bounds of one replica. A catch-up message occupies the follower's store for only
	// milliseconds. At most maxReadyBytes of entries are queued for the applier, so that one shard
	// cannot starve the others.
	maxMessageBytes  = 256 << 10
	maxInflight      = 256
	maxInflightBytes = 4 << 20
	maxReadyBytes    = 4 << 20
)

// For snapshot.go.
const (
	// reserveGraceTicks is how long a leader keeps the log entries after a snapshot, once the follower has received
	// that snapshot. It should be long enough for the follower's response. Too low a value only costs another
	// snapshot.
	reserveGraceTicks = 40
)

// For transfer.go.
const (
	// transferPauseTimeouts is the pause between a failed leadership transfer and the next, in election timeouts.
	// Raft may still refuse writes during the first timeout of the pause. The reason is that Raft began the transfer
	// only after the pending writes had finished, so it also gives up later.
	transferPauseTimeouts = 4
	// maxLag is how many entries the target of a leader transfer may lack. It is kept below maxInflight, because
	// writes are refused until the target has caught up. Safety does not depend on the value.
	maxLag = 128
)
