package hop

import "time"

// The time limit for connecting (caller.go).
const (
	// connectTimeout bounds only the TCP handshake, which takes one round trip even if the server process is busy.
	//
	// The timeout is short so that callers reconnect quickly after a network partition. Within one attempt, TCP waits
	// longer and longer between retransmissions, whereas a new attempt sends at once. A link that is too slow for
	// this timeout is unusable anyway, because heartbeats would time out on it (see maxMissed).
	connectTimeout = time.Second
)

// The size limit for reused message buffers (encoding.go).
const (
	// maxReusedBytes is the largest buffer that a stream keeps for its next message. Such a buffer can hold a full 4
	// MiB batch, or one value of the maximum size. Reuse pays because allocating a large buffer costs more than
	// filling it.
	maxReusedBytes = 4<<20 + 64<<10
)

// These constants control how quickly each end of a connection notices that the other end has failed (heartbeat.go).
const (
	// TCP does not detect a paused server process, because its kernel still accepts data. So a server sends a
	// heartbeat when a stream opens, and then once per heartbeatEvery. If maxMissed heartbeats in a row are missing,
	// the caller treats the server as down. Waiting longer would not help: a store that is unresponsive for that long
	// no longer leads its shards.
	heartbeatEvery = 250 * time.Millisecond
	maxMissed      = 4
	// userTimeout is the value of TCP_USER_TIMEOUT on a server's connections. The kernel closes a connection if sent
	// data stays unacknowledged for this long. This detects a vanished caller even on an idle stream, because the
	// server's heartbeats then go unacknowledged.
	userTimeout = 3 * time.Second
)

// The time limit for idle connections (server.go).
const (
	// A server closes a connection that has had no open stream for idleTimeout.
	idleTimeout = 10 * time.Second
)
