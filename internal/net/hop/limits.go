package hop

import "time"

// For caller.go.
const (
	// connectTimeout bounds only the TCP handshake, which is one round trip and does not wait for a busy process. The
	// timeout can be short, because on a link too slow for it a store would miss its heartbeats anyway (see
	// maxMissed). After a partition, a new attempt also connects sooner than TCP's retransmissions would.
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
	// A server sends a heartbeat when a stream opens, and then periodically. After maxMissed intervals of silence the
	// server counts as down. By that time it has lost its leaderships. TCP cannot replace the heartbeats, because the
	// kernel still accepts data for a stopped process.
	heartbeatEvery = 250 * time.Millisecond
	maxMissed      = 4
	// userTimeout is how long data sent to a caller may stay unacknowledged (TCP_USER_TIMEOUT). The server keeps
	// sending heartbeats, so this timeout detects any caller that has vanished.
	userTimeout = 3 * time.Second
)

// For server.go.
const (
	// idleTimeout is how long a connection may go without a stream.
	idleTimeout = 10 * time.Second
)
