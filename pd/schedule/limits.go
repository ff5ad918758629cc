package schedule

import "time"

// Limits for balancing replicas across stores (balance.go).
const (
	// gapShare sets how uneven two stores must be before a replica moves. With equal weights, their loads must differ
	// by at least 2*gapShare times the replica's load.
	//
	// With 0.5, a difference of one replica would suffice, and that replica could move back and forth. With 1, even a
	// difference of two similar replicas, such as 25 against 23, could go uncorrected.
	gapShare = 0.75
	// sameSize is the fraction of the mean size within which replicas suit a move equally well. The stores' partners
	// decide among them.
	sameSize = 0.25
)

// Thresholds and delays for noticing a deletion (balance_shrinkage.go).
const (
	// A shard shrinks if it has lost the fraction shrinkShare of its size, and at least minShrinkBytes, within
	// shrinkWindow. A compaction can look the same, which only postpones some moves.
	shrinkShare    = 1.0 / 16
	minShrinkBytes = 512 << 10
	// shrinkWindow is also how long no shard must shrink before a deletion counts as over.
	shrinkWindow = 3 * time.Minute
	// maxShrinkage ends the wait in a cluster whose shards shrink all the time, such as one of queues.
	maxShrinkage = time.Hour
)

// Limits for the layout of a new cluster (first.go).
const (
	// repeatShare is the multiple of the mean number of shards that one set of stores may get.
	repeatShare = 1.1
)

// Limits for moving the children of splits to other stores (balance_children.go).
const (
	// crowdedShare is the multiple of an even part of its shards that a store may have in common with one partner.
	crowdedShare = 1.5
	// A child may move from the age scatterAfter to the age scatterUntil. The delay leaves time for a further split of
	// it, as in an isolation, which a move would hold up.
	scatterAfter = 30 * time.Second
	scatterUntil = time.Hour
)

// Limits for previewing what the schedulers would do (forecast.go).
const (
	// maxForecast limits how many operations Forecast lists.
	maxForecast = 10_000
	// maxPreviewVisits bounds the passes of a Preview times the number of shards, which takes up to 0.4 s. The answer to a
	// command waits for up to two previews, and a client gives up an attempt after 2 s.
	maxPreviewVisits = 50_000
)

// Limits for moving leaders off stores with too much traffic (hot.go).
const (
	// fillShare leaves a margin below the request rate at which leaders are moved off a store (pass.heatLimit). A
	// store normally gets more leaders only up to this fraction of that rate. If the average store is almost as busy
	// as that, pass.fillLimit allows more.
	fillShare = 0.85
	// coldShare defines when a shard is cold, which means that the schedulers may ignore its traffic. A cold shard
	// gets at most this fraction of the average shard's requests.
	coldShare = 0.05
)

// Thresholds for suggesting that a namespace be spread (issues_namespaces.go).
const (
	// largeShare is the fraction of split.bytes from which a namespace is large.
	largeShare = 0.75
	// hotFactor is the multiple of split.spread-rate from which a namespace is hot without an overload. By default that
	// is 15,000 request units per second. One shard serves about 19,000 SETs of 64 clients on two shared cores.
	hotFactor = 3
	// hotShare is the minimum fraction of a shard's requests that a namespace must get to count as the cause of an
	// overload.
	hotShare = 0.8
)

// Limits on the traffic that a store may gain when leaders move nearer to routers (locality_headroom.go).
const (
	// negligibleShare applies to a shard that alone exceeds a store's traffic limit. A store may still take its
	// leader if the store's other traffic is at most this fraction of the shard's. The value is below 10%, the
	// smallest gain for which the "hot" scheduler would move the leader away again.
	negligibleShare = 0.05
	// outweighFactor lets a very busy shard push other leaders away from their routers, to get near its own. The
	// shard needs more than this many times the current traffic of the target store. Without such a margin, shards
	// with similar traffic would keep displacing each other.
	outweighFactor = 2
)

// Thresholds and delays for moving a leader nearer to the routers that use its shard (locality_history.go).
const (
	// localityShare is the fraction of a shard's requests that must come from one location before the shard's leader
	// moves there. A location is a process, a machine or a failure domain. The value is chosen so that two of three
	// equally busy routers attract the leader, but one of two does not.
	localityShare = 0.6
	// localityDeviations prevents leader moves that are caused by sampling noise. A leader moves to a location, such
	// as a zone, only if more requests come from there than from elsewhere. The difference must be at least this many
	// standard deviations of the sampling error.
	localityDeviations = 4
	// localityFloor is the number of requests per second that a shard needs before its leader is moved nearer to its
	// routers.
	localityFloor = 5
	// localityWait is how long a voter must be nearer than the leader to the shard's routers before it takes over. A
	// burst of requests stays in a router's reports for 20 s, so the wait is longer, to ignore bursts. Together, the
	// two delays let a leader follow a lasting shift within 45 s.
	localityWait = 25 * time.Second
	// localityHold is how long a leader stays in place after the routers near it have stopped sending requests to its
	// shard. The leader thus does not move when an application pauses or restarts.
	localityHold = 5 * time.Minute
	// These are the shortest and the longest pause between two moves of a leader toward the routers that use its
	// shard. The pause doubles with each move.
	firstLocalityPause   = 30 * time.Second
	longestLocalityPause = 16 * time.Minute
)

// Limits on the search steps that a scheduler may take in one run (pass.go).
const (
	maxProbes = 100_000
	// hostProbes sets the cost of choosing a store for a new replica. The cost is the number of stores divided by
	// hostProbes. It counts towards maxProbes.
	hostProbes = 3
)

// Limits for repairing shards (repair.go).
const (
	// maxSpare is the number of priority classes for repairs. A shard's class is how many more voters it could lose
	// and still have a majority, capped at maxSpare-1. Class 0 is repaired first.
	maxSpare = 8
)

// Limits for automatic splits (split.go).
const (
	// ShardsPerStore is the target number of shards per store. It is enough to balance the stores within a few
	// percent, and more shards would only cost CPU.
	ShardsPerStore = 4
	// lopsidedShare defines a very uneven split: one child got more than this fraction of the data. The scheduler
	// then assumes that the child holds one large key or hash tag, which no split can divide.
	lopsidedShare = 0.9
	// A scan over all shards starts with one request to every shard, so each split makes such scans slower. Automatic
	// splits therefore stop if these initial requests exceed the fraction maxScanShare of all requests. The limit
	// applies only if there are at least minScanRate of them per second. Otherwise a few background scans, for key
	// quotas or backups, would stop splits in an idle cluster.
	maxScanShare = 0.05
	minScanRate  = 100
	// maxBackoffDoublings bounds the pause after failed splits to 64 times split.window.
	maxBackoffDoublings = 6
)

// Limits for reporting why a shard does not split (split_explain.go).
const (
	// failuresShown is how many splits of a shard must have been abandoned before cluster health mentions the shard.
	failuresShown = 3
)

// Limits on the history of load that the split scheduler keeps (split_history.go).
const (
	// The split scheduler measures the load from clients' scans in windows of the length split.window. scanWindows is
	// how many windows it remembers. By default they cover a day, long enough to include a nightly job.
	scanWindows = 144
)
