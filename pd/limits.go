package pd

import "time"

// For access.go.
const (
	// maxNonces is how many recent changes of the access policy are remembered, to recognise their retries. The retry
	// of an older change is treated as a conflict.
	maxNonces = 64
)

// For access_feed.go.
const (
	// confirmInterval is how often a router hears that its policy is current.
	confirmInterval = time.Second
)

// For admin_requests.go.
const (
	// maxRequests bounds the pending requests.
	maxRequests = 1000
	// Requests expire because the cluster changes meanwhile. Leaders change faster than replicas,
	// so leader transfers expire sooner.
	requestLife  = 24 * time.Hour
	transferLife = 2 * time.Minute
	// requestStuckAfter is how long a request may lack an operation before it is reported.
	requestStuckAfter = time.Minute
)

// For admin_store.go.
const (
	maxLabels = 32
)

// For certificates.go.
const (
	// certificateReportShown is how long health shows a reported issue of a certificate. It spans three reports of a
	// store or router.
	certificateReportShown = 30 * time.Second
	maxCertificateReports  = 50
	maxIssuesPerReport     = 4
)

// For processes.go.
const (
	// followerReportInterval lets the leader know a follower's clock a few seconds after its start.
	followerReportInterval = 2 * time.Second
	followerReportTimeout  = 5 * time.Second
	// passReportTimeout leaves the reporting process time to get its answer.
	passReportTimeout     = 500 * time.Millisecond
	maxProcessReports     = 1024
	maxProcessReportBytes = 4096
)

// For coordinator.go.
const (
	// coordinatorInterval is how often the coordinator looks for work if nothing wakes it.
	coordinatorInterval = time.Second
)

// For diskguard.go.
const (
	// diskFullBytes is the free space below which a placement driver stops, because
	// etcd panics when a write fails.
	diskFullBytes = 8 << 20
	// diskLowBytes is room for two files of etcd's log.
	diskLowBytes = 128 << 20
)

// For drivers_links.go.
const (
	// A link that works is tested every linkTestInterval, and a new or failing one every linkRetryInterval.
	linkTestInterval  = 5 * time.Second
	linkRetryInterval = time.Second
	// linkFailedAfter is how long a link must fail before it is reported. By then a dead driver has left the
	// election, and is reported as dead instead.
	linkFailedAfter = 10 * time.Second
)

// For health.go.
const (
	// reviewTimeout bounds the wait for a coordinator that is blocked on etcd. The status
	// then holds the issues of the last review.
	reviewTimeout = 250 * time.Millisecond
)

// For member.go.
const (
	// memberRestartTimeout bounds the stop of the embedded etcd, and the attempts to start it again.
	memberRestartTimeout = time.Minute
)

// For placing.go.
const (
	// passInterval is the time between scheduling passes. stride is the time between checks of running operations.
	passInterval = time.Second
	stride       = 200 * time.Millisecond
)

// For routers.go.
const (
	// confirmTimeout is how long a change of the access policy waits for the routers.
	confirmTimeout = time.Second
)

// For service.go.
const (
	// maxMessageBytes is the bound of every message in the system.
	maxMessageBytes = 16 << 20
)

// For split.go.
const (
	// maxReplacedSplits bounds the abandoned splits that stay listed after a later attempt has overwritten their records.
	maxReplacedSplits = 100
)

// For watch.go.
const (
	// minUpdateGap is the shortest time between two route updates. It lets a burst of changes, such as the many new
	// leaders after a store has failed, travel in one update.
	minUpdateGap = 20 * time.Millisecond
)

// For rebuild_offers.go.
const (
	// offerLifetime is how long a store's offer of its copy of the records stays valid. Stores repeat it every 2 s.
	offerLifetime = 10 * time.Second
	// The offers of 4,096 shards with five replicas take about 5 MiB.
	maxOffers     = 4096
	maxOfferBytes = 32 << 20
)

// For oldcopy.go.
const (
	// witnessInterval is how often the driver writes to etcd how far each store has synced. A failover or power
	// failure loses at most that much of this knowledge.
	witnessInterval = 3 * time.Second
	// servingAfter is for how long a single store can still mark the records as outdated, after other stores have
	// confirmed them. Every running store calls a new leader within this time.
	servingAfter = 5 * time.Second
)
