package schedule

import "time"

// For balance.go.
const (
	// A replica moves only if the gap between the two stores' loads is at least gapShare times the amount by which
	// the move narrows that gap. With a value of 1, the target would never end up more loaded than the source, but a
	// difference of a few bytes could leave two stores with 25 and 23 replicas. With 0.5, a replica could move back
	// and forth.
	gapShare = 0.75
)

// For forecast.go.
const (
	// maxForecast bounds how many operations a forecast lists.
	maxForecast = 10_000
)

// For hot.go.
const (
	// fillShare is the fraction of heatLimit up to which a store is given more leaders.
	fillShare = 0.85
	// A shard counts as cold if its traffic is at most coldShare times the mean of all shards.
	coldShare = 0.05
)

// For locality_headroom.go.
const (
	// negligibleShare decides when a shard has its store almost to itself: the store's other traffic is at most this
	// fraction of the shard's. It is half the margin by which the hot scheduler requires a move to help (see
	// pass.cools).
	negligibleShare = 0.05
	// outweighFactor decides when an arriving leader may displace leaders that are near their own routers. The
	// arriving shard's traffic must exceed this factor times the traffic that the store leads. The factor keeps
	// shards of similar traffic from displacing each other in turn.
	outweighFactor = 2
)

// For locality_history.go.
const (
	// localityShare is the fraction of a shard's requests that must come through one process, machine or failure
	// domain to attract the leader. Two of three equally busy routers exceed this fraction, but one of two does not.
	localityShare = 0.6
	// localityDeviations guards against noise in the routers' samples. To attract a leader, a location must be ahead
	// in requests by this many standard deviations of the sampling error.
	localityDeviations = 4
	// localityFloor is the requests per second below which a shard counts as idle.
	localityFloor = 5
	// localityWait is how long a store must be nearer to a shard's traffic before the leader moves there. It exceeds
	// the 20 s for which a router keeps reporting a burst. Including that lag, a leader follows a shift of traffic
	// within 45 s.
	localityWait = 25 * time.Second
	// localityHold is how long a leader is kept in place after the traffic near it has stopped. It bridges the pauses
	// and restarts of an application.
	localityHold = 5 * time.Minute
	// After a leader has moved toward its traffic, the next such move must wait. The pause doubles with each move,
	// within these bounds.
	firstLocalityPause   = 30 * time.Second
	longestLocalityPause = 16 * time.Minute
)

// For pass.go.
const (
	maxProbes = 100_000
	// hostProbes sets the cost of choosing a store for a replica. The search uses one unit of the budget pass.probes
	// for every hostProbes stores in the cluster.
	hostProbes = 3
)

// For repair.go.
const (
	// maxSpare is the number of buckets into which planRepair sorts shards by how many more voters they can lose.
	maxSpare = 8
)

// For split.go.
const (
	// shardsPerStore is the number of shards per store that is enough to balance stores within a few percent. More
	// shards only cost CPU.
	shardsPerStore = 4
	// If one child of a split holds at least the fraction lopsidedShare of the data in its parent's range, the cause
	// is taken to be a single large key or hash tag.
	lopsidedShare = 0.9
	// Automatic splits stop if the first pages of scans over all shards make up more than maxScanShare of all
	// requests. Fewer than minScanRate such pages per second cost too little to matter, and are ignored. Otherwise
	// the scans of a key quota or a backup would stop splits in an idle cluster.
	maxScanShare = 0.05
	minScanRate  = 100
	// maxBackoffDoublings bounds the pause after failed splits to 64 times split.window.
	maxBackoffDoublings = 6
)

// For split_explain.go.
const (
	// failuresShown is how many splits of a shard must have been abandoned before cluster health mentions the shard.
	failuresShown = 3
)

// For split_history.go.
const (
	// scanWindows is how long scans are remembered, in multiples of the setting split.window. That is a day by
	// default, so that nightly scans count.
	scanWindows = 144
)
