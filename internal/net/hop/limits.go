package hop

import "time"

// For caller.go.
const (
	// connectTimeout bounds the TCP handshake alone, which is one round trip and does
	// not wait for a busy process. On a slower link a store counts as gone anyway
	// (maxMissed), and a new attempt finds the end of a partition sooner than TCP's
	// retransmissions do.
	connectTimeout = time.Second
)

// For encoding.go.
const (
	// maxReusedBytes is the largest buffer that a stream keeps for its next message. It holds a full
	// batch of 4 MiB, or the largest value: a new buffer for each costs more than filling it.
	maxReusedBytes = 4<<20 + 64<<10
)

// For heartbeat.go.
const (
	// A server sends a heartbeat when a stream opens and then periodically. After maxMissed
	// intervals of silence it counts as down, and has lost its leaderships. TCP cannot tell: the
	// kernel of a stopped process still accepts data.
	heartbeatEvery = 250 * time.Millisecond
	maxMissed      = 4
	// userTimeout is how long data sent to a caller may stay unacknowledged. With the heartbeats
	// it detects callers that have vanished.
	userTimeout = 3 * time.Second
)

// For server.go.
const (
	// idleTimeout is how long a connection may go without a stream.
	idleTimeout = 10 * time.Second
)
