package schedule

import "time"

// For balance.go.
const (
	// A replica moves only if the gap between the two stores' loads is at least gapShare times the amount by which
	// the move narrows it. At 1, the target would never end above the source, but a few bytes could keep two stores
	// at 25 and 23 replicas. At 0.5, moves could be undone.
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
	// localityShare is the part of a shard's requests that must come through one process, machine or failure domain
	// to attract the leader. Two of three equally busy routers reach it, and one of two does not.
	localityShare = 0.6
	// localityDeviations guards against noise in the routers' samples. A place's lead in requests must be this many
	// standard deviations of the sampling error.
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
	// A search for a host spends one probe of the pass's budget for every hostProbes stores.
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
	// If one child holds lopsidedShare of the data in its parent's range, the cause is a single large key or hash tag.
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
