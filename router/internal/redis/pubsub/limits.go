package pubsub

import "time"

// Size limits for channel names, patterns and messages.
const (
	// MaxNameBytes bounds the length of a channel name or pattern. That also bounds the time to match a pattern.
	MaxNameBytes = 4 << 10
	// MaxPayloadBytes bounds the size of a message, because a message must fit into one call between routers.
	MaxPayloadBytes = 4 << 20
	// MaxListBytes bounds the total size of the names that one router returns for a listing such as PUBSUB CHANNELS.
	MaxListBytes = 4 << 20
)

// Limits and memory estimates for subscribers and their queues.
const (
	// maxQueueBytes bounds the backlog of one subscriber, as Redis does by default.
	maxQueueBytes = 32 << 20

	// These constants estimate the fixed memory cost, in bytes, of a Pub/Sub operation, of a message's delivery to
	// one subscriber, and of a subscription. Names and payloads are counted separately.
	opOverhead           = 128
	deliveryOverhead     = 32
	subscriptionOverhead = 256
)

// Limits for forwarding published messages and other operations to another router.
const (
	// maxBatchBytes is the size up to which published messages and other operations are combined into one request to
	// another router.
	maxBatchBytes = 1 << 20
	// maxLagBytes limits the data that is queued for another router while that router lags behind. Further messages
	// to it are dropped.
	maxLagBytes = 16 << 20
	// maxBacklogBytes bounds the [backlog], which no budget is charged for. It has to cover the moments between the end
	// of a pause and the reading of the list of routers.
	maxBacklogBytes = 1 << 20
	// maxGapInterests bounds the list in a [gap]. A larger gap concerns all subscribers of the peer.
	maxGapInterests = 1024
	retryPause      = 100 * time.Millisecond
)

// Limits for interests and the leases on them.
const (
	// leaseTime is how long a router may rely on its copy of another's interests. A router that keeps publishing sends
	// each other router one request in this time. SUBSCRIBE waits for this long after such a router has failed, so it
	// must stay below the timeouts of Redis libraries, which begin at 3 s.
	leaseTime = 2 * time.Second
	// leaseMargin is how much longer the granting router honors a lease. It allows for clocks whose rates differ by 1 %.
	leaseMargin = leaseTime / 100
	// renewAhead is how long before its end a lease is renewed, if it is still in use.
	renewAhead = leaseTime / 8
	// lingerTime is how long an interest outlasts its last subscription, at least. Clients that subscribe and
	// unsubscribe more often cause no announcements.
	lingerTime = 30 * time.Second
	// shardGroups bounds the interests of one namespace. Shard channels are hashed into this many groups.
	shardGroups = 4096
	// maxInterests bounds the copy of one router's interests to 256 KiB. A router with more grants no lease, and so gets
	// all messages.
	maxInterests = 32 << 10
)

// A router that acts as a Redis Sentinel probes the other routers to see whether they are up. These constants set the
// timing.
const (
	sentinelProbeInterval = 500 * time.Millisecond
	// sentinelDownAfter is how long a router may take to answer before Sentinel considers it down. A router that
	// refuses the connection is considered down at once.
	sentinelDownAfter = 3 * time.Second
	// sentinelPause lets a router notice that its own process was paused. Mesh.Sentinels is normally called several
	// times a second. If two calls are more than sentinelPause apart, the router treats its knowledge of the other
	// routers as out of date.
	sentinelPause = sentinelDownAfter / 2
)
