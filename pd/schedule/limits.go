package schedule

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
