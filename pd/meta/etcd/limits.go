package etcd

import "time"

// For advertise.go.
const (
	// peerURLTimeout bounds one attempt to change the peer URL. etcd drops the change during an
	// election or another change of members.
	peerURLTimeout  = 5 * time.Second
	peerURLAttempts = 12
)

// For entry.go.
const (
	// The pause between two questions to the peers grows from firstEntryPause to maxEntryPause.
	firstEntryPause  = 20 * time.Millisecond
	maxEntryPause    = 500 * time.Millisecond
	entryLogInterval = time.Minute
	// restartGrace is how long a silent member is assumed to be restarting. A bootstrap waits this long for such a
	// member, and so does the replacement of a member at another address. A dead driver's lease lasts about as long.
	restartGrace = 5 * time.Second
)

// For etcd.go.
const (
	// quorumExpectedAfter is when a member should have found the others, if they run. etcd repeats a
	// member's first request after 6 s.
	quorumExpectedAfter = 10 * time.Second
)

// For external.go.
const (
	inspectEvery = 10 * time.Minute
	// longHistory is the number of revisions at which an etcd should have been
	// compacted at least once.
	longHistory = 10_000
	// defaultQuotaBytes applies if etcd does not report its quota, as before 3.6.
	defaultQuotaBytes = 2 << 30
)

// For join.go.
const (
	// joinTimeout bounds the join, aliveTimeout the probe of a member.
	joinTimeout  = 25 * time.Second
	aliveTimeout = 5 * time.Second
)

// For peers.go.
const (
	// askTimeout bounds a connection, its handshake and one request.
	askTimeout     = 3 * time.Second
	maxAnswerBytes = 1 << 20
)
