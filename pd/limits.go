package pd

import "time"

// Timing for sending users, roles and quotas to routers (access_feed.go).
const (
	// confirmInterval is how often the driver tells each router that its copy of the users, roles and quotas is still
	// current.
	confirmInterval = time.Second
)

// Limits on the shard changes that administrators request (admin_requests.go).
const (
	// maxRequests bounds the pending requests of administrators.
	maxRequests = 1000
	// An administrator's pending request expires after requestLife, because by then it may no longer suit the
	// cluster. A request for a leader transfer expires after only transferLife, because leaders move more often than
	// replicas.
	requestLife  = 24 * time.Hour
	transferLife = 2 * time.Minute
	// An administrator's request counts as stuck if no operation has started for it within requestStuckAfter. Cluster
	// health then reports the request.
	requestStuckAfter = time.Minute
	// drainStuckAfter is how long a drain must have been unable to end before that is reported. It outlasts the
	// seconds in which a store that has just died still counts as running.
	drainStuckAfter = 10 * time.Second
	// passingStuckAfter is how long a state that usually passes must hold up a drain at the same shard before it is
	// reported. It outlasts the minute for which a store that has reconnected gets no replicas.
	passingStuckAfter = 90 * time.Second
	// maxLeaderWeightLife is the longest time for which a weight for leaders can be set, unless it has no end.
	maxLeaderWeightLife = 366 * 24 * time.Hour
	// maxWeight is the highest weight that an administrator may set, unless the store's disk has a higher one.
	maxWeight = 100
)

// The limit on the labels that an administrator may give one store (admin_store.go).
const (
	maxLabels = 32
)

// Limits on the certificate problems that stores and routers report (certificates.go).
const (
	// certificateReportShown is how long cluster health shows a certificate problem after a store or router has
	// reported it. That is three times the interval between such reports.
	certificateReportShown = 30 * time.Second
	maxCertificateReports  = 50
	maxIssuesPerReport     = 4
)

// Limits on the status reports that processes send to the leading driver (processes.go).
const (
	// followerReportInterval is how often the other drivers send their status to the leading driver. The leader uses
	// these reports to measure how far their clocks are off. The interval is short, so that a newly started driver is
	// measured within seconds.
	followerReportInterval = 2 * time.Second
	followerReportTimeout  = 5 * time.Second
	// passReportTimeout limits the time for forwarding a status report to the leading driver. It is short, because
	// the store or router that sent the report is waiting for an answer.
	passReportTimeout     = 500 * time.Millisecond
	maxProcessReports     = 1024
	maxProcessReportBytes = 4096
)

// Timing of the leading driver's background work (coordinator.go).
const (
	// coordinatorInterval is how often the coordinator looks for work if nothing wakes it.
	coordinatorInterval = time.Second
)

// Thresholds for the free space on the driver's own disk (diskguard.go).
const (
	// diskFullBytes is the free disk space below which a placement driver shuts down. Otherwise the embedded etcd
	// would panic once the disk was full.
	diskFullBytes = 8 << 20
	// diskLowBytes is the free space below which cluster health warns. It is the size of two files of etcd's log.
	diskLowBytes = 128 << 20
)

// Timing for testing the connections between drivers (drivers_links.go).
const (
	// A working connection to another driver is tested every linkTestInterval, and a new or failing one every
	// linkRetryInterval.
	linkTestInterval  = 5 * time.Second
	linkRetryInterval = time.Second
	// linkFailedAfter is how long a connection to another driver must keep failing before it is reported as broken.
	// The delay lets a dead driver's etcd lease expire first, so that a dead driver is not mistaken for a network
	// problem.
	linkFailedAfter = 10 * time.Second
)

// Timing for recording events (events.go).
const (
	// eventInterval is how often the leader looks at the cluster's health. A shorter issue can be missed.
	eventInterval = time.Second
	// In a large cluster, the pause grows to eventPauseFactor times the duration of a look, up to maxEventInterval. So
	// the looks, which hold the view's lock, take 2 % of the time.
	eventPauseFactor = 50
	maxEventInterval = 10 * time.Second
)

// Limits for raising a cluster to the floor (floor.go).
const (
	// floorWaitLeast lets every process call that has noticed the change of the leader. A client pauses for up to 3 s.
	floorWaitLeast = 5 * time.Second
	// floorWaitMost also covers a store whose stream to the former leader has yet to time out, which takes 13 s.
	floorWaitMost      = 15 * time.Second
	floorCheckInterval = 50 * time.Millisecond
	// maxFloorCallers bounds the stores that the leader remembers meanwhile.
	maxFloorCallers = 4096
	// olderDriversInterval is how often a driver looks for drivers of an older release.
	olderDriversInterval = time.Second
)

// Limits for answering a request for the cluster's status (health.go).
const (
	// defaultReviewTimeout is how long a status request waits for up-to-date health issues. The goroutine that
	// computes them may be blocked on etcd. After the timeout, the response uses the previous issues.
	defaultReviewTimeout = 250 * time.Millisecond
)

// Limits for restarting the embedded etcd (member.go).
const (
	// memberRestartTimeout limits the total time for stopping the embedded etcd and starting it again, including
	// retries.
	memberRestartTimeout = time.Minute
)

// Timing of the schedulers and their operations (placing.go).
const (
	// passInterval is how often the schedulers run, and "stride" is how often the running operations are checked.
	passInterval = time.Second
	stride       = 200 * time.Millisecond
)

// Limits on waiting for routers (routers.go).
const (
	// confirmTimeout is how long the driver waits for the routers to confirm a change of the access policy.
	confirmTimeout = time.Second
)

// Limits of the gRPC service (service.go).
const (
	// maxMessageBytes is the bound of every message in the system.
	maxMessageBytes = 16 << 20
)

// Limits on the history of splits (split.go).
const (
	// maxReplacedSplits is how many abandoned split attempts the driver keeps in memory for the history of
	// operations. The limit is for the whole cluster. etcd holds only the latest attempt of each shard.
	maxReplacedSplits = 100
)

// Timing for sending routes to routers (watch.go).
const (
	// minUpdateGap is the shortest time between two route updates. It lets a burst of changes, such as the many new
	// leaders after a store has failed, travel in one update.
	minUpdateGap = 20 * time.Millisecond
)

// Limits for collecting the stores' copies of etcd's records, from which a lost etcd is rebuilt (rebuild_offers.go).
const (
	// If the drivers lose their records in etcd, each store offers its own copy of these records. offerLifetime is
	// how long the driver remembers such an offer. Stores repeat the offer every 2 s.
	offerLifetime = 10 * time.Second
	// These constants limit the number and the total size of all offers. With 4,096 shards of five replicas each, the
	// offers add up to about 5 MiB.
	maxOffers     = 4096
	maxOfferBytes = 32 << 20
)

// Timing for detecting that a store or driver runs on an old copy of its data directory (oldcopy.go).
const (
	// witnessInterval is how often the driver saves the stores' synced RocksDB sequence numbers in etcd. If a store
	// restarts with a lower number, its data directory is an old copy. The saved numbers lag by at most this
	// interval.
	witnessInterval = 3 * time.Second
	// servingAfter decides whom the driver blames if a store's backup copy of the records is newer than etcd. Before
	// this delay is over, the driver marks etcd as outdated. Afterwards, it assumes that the store belongs to a clone
	// of this cluster. The store is refused in both cases.
	//
	// The delay starts once enough stores have confirmed that etcd is up to date. It gives every running store time
	// to call a newly elected driver.
	servingAfter = 5 * time.Second
)
