package schedule

import "time"

// For balance.go.
const (
	// gapShare is the part of a move's effect on both ends that the gap between them
	// must have. At 1 the receiver would never carry more than the source, and stores
	// with 25 and 23 replicas could stay so for a few bytes; at 0.5 moves could be
	// undone.
	gapShare = 0.75
)

// For forecast.go.
const (
	// maxForecast bounds how many operations a forecast lists.
	maxForecast = 10_000
)

// For hot.go.
const (
	// fillShare is the part of the hot limit up to which a store is given leaders.
	fillShare = 0.85
	// A shard is cold with up to coldShare of the mean traffic of all shards.
	coldShare = 0.05
)

// For locality_headroom.go.
const (
	// negligibleShare of a shard's traffic is half the margin by which a move must cool a store.
	negligibleShare = 0.05
	// outweighFactor keeps shards of similar traffic from displacing each other in turn.
	outweighFactor = 2
)

// For locality_history.go.
const (
	// localityShare of a shard's requests must come through one place. Two of three equal routers
	// reach it, and one of two does not.
	localityShare = 0.6
	// localityDeviations is by how many standard deviations of the sampling error that place must lead.
	localityDeviations = 4
	// localityFloor is the requests per second below which a shard counts as idle.
	localityFloor = 5
	// localityWait is longer than the 20 s for which a router reports a burst. With that lag, a leader
	// follows a shift within 45 s.
	localityWait = 25 * time.Second
	// localityHold keeps a leader in place through the pauses and restarts of an application.
	localityHold = 5 * time.Minute
	// The pause after a move doubles with each move.
	firstLocalityPause   = 30 * time.Second
	longestLocalityPause = 16 * time.Minute
)

// For pass.go.
const (
	maxProbes = 100_000
	// hostProbes is how many stores a search for a host looks at for one probe.
	hostProbes = 3
)

// For repair.go.
const (
	// maxSpare bounds the count of voters that a shard can lose, for the buckets of
	// planRepair.
	maxSpare = 8
)

// For split.go.
const (
	// shardsPerStore is enough to balance stores within a few percent. More only cost CPU.
	shardsPerStore = 4
	// lopsidedShare of its parent's range in one child shows a single large key or tag.
	lopsidedShare = 0.9
	// Scans stop splits if their first pages are more than maxScanShare of all requests. Below
	// minScanRate pages per second they cost too little to matter: in an otherwise idle cluster,
	// a key quota or a backup would reach any share.
	maxScanShare = 0.05
	minScanRate  = 100
	// maxBackoffDoublings bounds the pause after failed attempts to 64 windows.
	maxBackoffDoublings = 6
)

// For split_explain.go.
const (
	// failuresShown is the number of void attempts from which health mentions a shard.
	failuresShown = 3
)

// For split_history.go.
const (
	// scanWindows is for how many windows (split.window) scans are remembered: a day by default, so
	// that a nightly job counts.
	scanWindows = 144
)
