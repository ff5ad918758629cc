package hop

import "time"

// For caller.go.
const (
	// connectTimeout bounds only the TCP handshake, which is one round trip and does not wait for a busy process. It
	// can be short, because on a slower link a store would miss its heartbeats anyway (maxMissed). After a partition,
	// a new attempt also connects sooner than TCP's retransmissions would.
	connectTimeout = time.Second
)

// For encoding.go.
const (
	// maxReusedBytes is the largest buffer that a stream keeps for its next message. A full batch of 4 MiB or the
	// largest value fits. Allocating such a buffer for each message would cost more than filling it.
	maxReusedBytes = 4<<20 + 64<<10
)

// For heartbeat.go.
const (
	// A server sends a heartbeat when a stream opens and then periodically. After maxMissed intervals of silence the
	// server counts as down; by then it has lost its leaderships. TCP cannot detect this, because the kernel still
	// accepts data for a stopped process.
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
