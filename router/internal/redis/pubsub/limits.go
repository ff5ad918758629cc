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

	// These estimate the memory of each item in bytes, in addition to its name and payload.
	opOverhead           = 128
	deliveryOverhead     = 32
	subscriptionOverhead = 256
)

// Limits for forwarding operations to another router.
const (
	// maxBatchBytes bounds a request with several operations.
	maxBatchBytes = 1 << 20
	// maxLagBytes bounds the queue to a lagging router.
	maxLagBytes = 16 << 20
	retryPause  = 100 * time.Millisecond
)

// The probes by which Sentinel watches the routers.
const (
	sentinelProbeInterval = 500 * time.Millisecond
	// sentinelDownAfter is how long a router may take to answer before Sentinel considers it down. A router that
	// refuses the connection is considered down at once.
	sentinelDownAfter = 3 * time.Second
	// sentinelPause detects that this process was paused. A longer gap between two calls of Mesh.Sentinels counts as
	// such a pause.
	sentinelPause = sentinelDownAfter / 2
)
