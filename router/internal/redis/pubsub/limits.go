package pubsub

import "time"

// Names and messages.
const (
	// MaxNameBytes bounds channels and patterns, and so the time of one match.
	MaxNameBytes = 4 << 10
	// MaxPayloadBytes bounds a message. It must fit into one call between routers.
	MaxPayloadBytes = 4 << 20
	// MaxListBytes bounds the names that one router lists.
	MaxListBytes = 4 << 20
)

// The queue of a subscriber.
const (
	// maxQueueBytes bounds the backlog of one subscriber, as Redis does by default.
	maxQueueBytes = 32 << 20

	// These estimate the memory of each item in bytes, in addition to its name and payload.
	opOverhead           = 128
	deliveryOverhead     = 32
	subscriptionOverhead = 256
)

// Forwarding to another router.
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
	// sentinelDownAfter is how long a router may take to answer. A refused connection counts at once.
	sentinelDownAfter = 3 * time.Second
	// sentinelPause detects that this process was paused. A longer gap between two calls of Mesh.Sentinels counts as
	// such a pause.
	sentinelPause = sentinelDownAfter / 2
)
