package shard

// This limit is for tracking how old log entries are (age.go).
const (
	// MaxAgeTicks is the highest age that Replica.AgeTicks reports for a log entry. Older entries are reported with
	// this age too.
	MaxAgeTicks = 2
)

// This limit is for packing writes into entries (writes.go).
const (
	// manyComparisons take a follower about as long as one more entry does, even if their values are small.
	manyComparisons = 64
)

// If a lagging follower fails to catch up, its leader slows down writes (catchup_pace.go). These constants say when
// and how much. The times assume the store's tick of 50 ms.
const (
	// paceWindowTicks (10 s) is the period over which a leader measures whether a lagging follower is catching up.
	// Such a follower advances in jumps, one for each read from the spill. The period is long enough for several of
	// these rate-limited reads, even if hundreds of shards compete.
	paceWindowTicks = 200
	// A leader slows down writes if a follower has gained no ground for paceAfterWindows windows in a row. Each
	// window lasts paceWindowTicks. One window alone could mislead, for example during a burst of writes or just
	// after the follower's start.
	paceAfterWindows = 3
	// minPaceBytesPerTick (320 KiB/s) is the lowest rate to which writes are slowed, so that a shard with a slow
	// follower stays usable.
	minPaceBytesPerTick = 16 << 10
)

// This limit is for electing a new leader quickly after a crash (failover.go).
const (
	// After a leader's crash, the followers campaign one after another, so that they do not split the vote.
	// staggerTicks is the delay from one to the next. Stores tick at different moments, so with a delay of one tick
	// two campaigns could still coincide.
	staggerTicks = 2
)

// This limit is for skipping unnecessary heartbeats (heartbeats.go).
const (
	// A busy leader skips heartbeats, because its appends do the same work. keptHeartbeatEvery makes it send every
	// fifth heartbeat anyway, because only a heartbeat lets a follower notice that it has lost entries
	// (CheckAcknowledged).
	keptHeartbeatEvery = 5
)

// This limit is for replicas whose store is too unhealthy to lead (fitness.go).
const (
	// leaderlessTimeouts is how many election timeouts a replica waits before it campaigns, if its store is too
	// unhealthy to lead well. Raft's randomized wait is at most 2 election timeouts. This value must be higher, so
	// that the other replicas campaign first.
	leaderlessTimeouts = 3
)

// This limit is for read leases (lease.go).
const (
	// driftParts sets the clock drift that leases tolerate: the stores' clocks may differ in speed by 1/driftParts.
	// chrony corrects a clock by up to a twelfth, so two clocks can differ by 18 %.
	driftParts = 5
)

// These limits configure the Raft library (replica.go).
const (
	// These constants configure Raft's flow control for one replica. maxMessageBytes is small enough that a follower
	// handles any message in milliseconds, even while it catches up. maxReadyBytes limits the entries that wait to be
	// applied, so that one shard cannot starve the others.
	maxMessageBytes  = 256 << 10
	maxInflight      = 256
	maxInflightBytes = 4 << 20
	maxReadyBytes    = 4 << 20
)

// This limit is for sending snapshots to followers (snapshot.go).
const (
	// reserveGraceTicks is how long a leader keeps the log entries after a snapshot, once the snapshot is sent. The
	// follower needs this time to acknowledge the snapshot. If the entries are dropped too early, the follower merely
	// needs another snapshot.
	reserveGraceTicks = 40
)

// These limits are for leadership transfers (transfer.go).
const (
	// transferPauseTimeouts is how many election timeouts a leader waits after a failed leadership transfer, before
	// it tries again. A transfer blocks writes, and the pause lets them through.
	//
	// Writes may stay blocked for the first of these timeouts, because etcd-raft's timer for the transfer can start
	// later than ours.
	transferPauseTimeouts = 4
	// maxLag is how many entries the target of a leadership transfer may be behind. Writes are refused until the
	// target has caught up, so catching up must be quick. maxLag is below Raft's flow control window, maxInflight, so
	// the leader can send all missing entries at once. Safety does not depend on the value.
	maxLag = 128
)

// These limits are for asking only one of two followers to sync (synclag_requests.go, synclag_spared.go).
const (
	// syncRaceTicks (1 s) is how often both are asked although neither is late, to find out which is quicker.
	syncRaceTicks = 20
	// maxSparedBytes is a size at which a message of its own costs little for each byte.
	maxSparedBytes = 64 << 10
	// maxSparedParts leaves room in Raft's window, in which each part counts as a message in flight. It also lets
	// the follower take over the leadership.
	maxSparedParts = maxLag / 2
)
