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
	// restartGrace is how long a silent member is assumed to be restarting. A new process waits this long before it
	// bootstraps a cluster without that member, or replaces that member from another address. A dead driver's lease
	// lasts about as long.
	restartGrace = 5 * time.Second
)

// For etcd.go.
const (
	// quorumExpectedAfter is the time within which a starting member should have found the other running members. It
	// allows for one retry: etcd repeats a member's first request after 6 s.
	quorumExpectedAfter = 10 * time.Second
)

// For external.go.
const (
	inspectEvery = 10 * time.Minute
	// longHistory is the number of revisions at which an etcd should have been
	// compacted at least once.
	longHistory = 10_000
	// defaultQuotaBytes is the quota assumed for an etcd that reports none. Releases before 3.6 do not report their
	// quota.
	defaultQuotaBytes = 2 << 30
)

// For join.go.
const (
	// joinTimeout bounds the whole attempt to join a cluster. The constant aliveTimeout bounds the check whether one
	// member answers.
	joinTimeout  = 25 * time.Second
	aliveTimeout = 5 * time.Second
)

// For peers.go.
const (
	// askTimeout bounds a connection, its handshake and one request.
	askTimeout     = 3 * time.Second
	maxAnswerBytes = 1 << 20
)
