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
	// confirmInterval is how often the driver confirms to a router that the router's access policy is current.
	confirmInterval = time.Second
)

// For admin_requests.go.
const (
	// maxRequests bounds the pending requests of administrators.
	maxRequests = 1000
	// These are the times after which an administrator's pending request expires, because the cluster changes while
	// the request waits. Leaders change faster than replicas, so requests for a leader transfer expire sooner.
	requestLife  = 24 * time.Hour
	transferLife = 2 * time.Minute
	// requestStuckAfter is how long an administrator's request may wait for an operation to start before cluster
	// health reports the request.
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
	// followerReportInterval is how often a driver that does not lead reports to the leader. It is short, so that the
	// leader knows a follower's clock a few seconds after that follower has started.
	followerReportInterval = 2 * time.Second
	followerReportTimeout  = 5 * time.Second
	// passReportTimeout bounds the forwarding of a process's report to the leader. It is short, so that the reporting
	// process still gets its answer in time.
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
	// diskLowBytes is the free space below which cluster health warns. It is the size of two files of etcd's log.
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
	// reviewTimeout bounds how long a status request waits for the coordinator, which may be blocked on etcd. After
	// the timeout, the status shows the issues that the coordinator computed last.
	reviewTimeout = 250 * time.Millisecond
)

// For member.go.
const (
	// memberRestartTimeout bounds the stop of the embedded etcd, and the attempts to start it again.
	memberRestartTimeout = time.Minute
)

// For placing.go.
const (
	// passInterval is the time between scheduling passes. The constant stride is the time between checks of running
	// operations.
	passInterval = time.Second
	stride       = 200 * time.Millisecond
)

// For routers.go.
const (
	// confirmTimeout is how long the driver waits for the routers to confirm a change of the access policy.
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
	// offerLifetime is how long the driver remembers that a store has offered its copy of etcd's records for a
	// rebuild. Stores repeat the offer every 2 s.
	offerLifetime = 10 * time.Second
	// These bound the copies of etcd's records that stores offer for a rebuild. With 4,096 shards of five replicas
	// each, the offers take about 5 MiB.
	maxOffers     = 4096
	maxOfferBytes = 32 << 20
)

// For oldcopy.go.
const (
	// witnessInterval is how often the driver writes to etcd how far each store has synced. After a failover or power
	// failure, the stored positions are therefore out of date by at most this interval.
	witnessInterval = 3 * time.Second
	// servingAfter is a period that begins once enough stores have confirmed that etcd's records are current. During
	// that period, a single store can still mark the records as outdated. Every running store calls a new leader
	// within this time.
	servingAfter = 5 * time.Second
)
