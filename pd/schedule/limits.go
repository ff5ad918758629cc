package schedule

import "time"

// Limits for balancing replicas across stores (balance.go).
const (
	// gapShare sets how uneven two stores must be before a replica moves. With equal weights, their loads must differ
	// by at least 2*gapShare times the replica's load.
	//
	// The value lies between two bad extremes. At 0.5, a replica could move back and forth. At 1, stores with 25 and
	// 23 similar replicas could just miss the threshold, and stay uneven.
	gapShare = 0.75
)

// Limits for previewing what the schedulers would do (forecast.go).
const (
	// maxForecast limits how many operations Forecast lists when it previews what the schedulers would do.
	maxForecast = 10_000
)

// Limits for moving leaders off stores with too much traffic (hot.go).
const (
	// Leaders are moved off a store if its request rate exceeds pass.heatLimit. To leave a margin, a store gets more
	// leaders only up to the fraction fillShare of that limit. The margin is smaller if the average store is already
	// close to the limit.
	fillShare = 0.85
	// coldShare defines when a shard is cold, which means that the schedulers may ignore its traffic. A cold shard
	// gets at most this fraction of the average shard's requests.
	coldShare = 0.05
)

// Limits on the traffic that a store may gain when leaders move nearer to routers (locality_headroom.go).
const (
	// A single shard can have more traffic than the limit for a whole store. A store may still become its leader if
	// the store's other traffic is negligible: at most this fraction of the shard's traffic. planHot will not move
	// the leader away again, because that would lower the peak traffic by less than the required 10%.
	negligibleShare = 0.05
	// To bring a leader nearer to its routers, the scheduler may move other leaders off the target store. Normally
	// those leaders must not end up farther from their own routers. Otherwise shards with similar traffic would keep
	// displacing each other. The rule is waived if the arriving shard's traffic exceeds outweighFactor times the
	// store's current traffic.
	outweighFactor = 2
)

// Thresholds and delays for moving a leader nearer to the routers that use its shard (locality_history.go).
const (
	// localityShare is the fraction of a shard's requests that must come from one location before the shard's leader
	// moves there. A location is a process, a machine or a failure domain. The value is chosen so that two of three
	// equally busy routers attract the leader, but one of two does not.
	localityShare = 0.6
	// localityDeviations keeps sampling noise from moving leaders. Before a leader moves to a location, such as a
	// zone, more of the shard's requests must come from inside that location than from outside. The difference must
	// be at least this many standard deviations of the sampling error.
	localityDeviations = 4
	// localityFloor is the number of requests per second that a shard needs before its leader is moved nearer to its
	// routers.
	localityFloor = 5
	// A shard's leadership moves to a voter that is nearer to the routers sending the shard's requests. localityWait
	// is how long the voter must stay nearer first. The wait filters out short bursts of requests, which stay in a
	// router's reports for 20 s. After a lasting shift of traffic, the leader moves within 20 s + 25 s.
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
	// A scheduler may spend maxProbes probes (units of search work) in one run. Choosing a store for a new replica
	// examines all stores, and costs one probe per hostProbes stores.
	hostProbes = 3
)

// Limits for repairing shards (repair.go).
const (
	// A shard's spare voters are those that it could lose and still have a majority. planRepair repairs the shards
	// with the fewest spare voters first. It distinguishes the counts from 0 to maxSpare-1, and treats higher counts
	// like the last.
	maxSpare = 8
)

// Limits for automatic splits (split.go).
const (
	// shardsPerStore is the target number of shards per store. It is enough to balance the stores within a few
	// percent, and more shards would only cost CPU.
	shardsPerStore = 4
	// lopsidedShare is the fraction of the data that one child must get for a split to count as very uneven. The
	// scheduler then assumes that the child holds one large key or hash tag, which no split can divide.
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
