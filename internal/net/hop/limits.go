package hop

import "time"

// The time limit for connecting (caller.go).
const (
	// connectTimeout bounds only the TCP handshake, which takes one round trip even if the server process is busy.
	//
	// The timeout is short so that callers reconnect quickly after a network partition. A long attempt would be
	// slowed by TCP's growing pauses between retransmissions, whereas a new attempt sends at once.
	//
	// A link that is too slow for this timeout is also too slow for heartbeats, and so is unusable anyway.
	connectTimeout = time.Second
)

// The size limit for reused message buffers (encoding.go).
const (
	// maxReusedBytes is the size up to which a stream reuses a buffer for its next message. It is enough for a full
	// batch of 4 MiB, or for the largest value. Reuse pays because allocating a large buffer costs more than filling
	// it.
	maxReusedBytes = 4<<20 + 64<<10
)

// These constants control how quickly each end of a connection notices that the other end has failed (heartbeat.go).
const (
	// Heartbeats detect a paused server process. TCP cannot, because the server's kernel still accepts data.
	//
	// The server sends a heartbeat when a stream opens, and then once per heartbeatEvery. The other end gives up
	// after maxMissed missing heartbeats in a row. By then a paused store has lost the leadership of its shards, so
	// waiting longer would not help.
	heartbeatEvery = 250 * time.Millisecond
	maxMissed      = 4
	// An unused stream with Caller.MayIdle has one heartbeat per idleHeartbeatEvery (pace.go). The other two constants
	// count the intervals until each end slows down. The caller's exceeds maxMissed, so that a server that is silent after
	// a message is found at the fast pace.
	idleHeartbeatEvery = 2 * time.Second
	callerIdleAfter    = maxMissed + 2
	serverIdleAfter    = 2 * callerIdleAfter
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
