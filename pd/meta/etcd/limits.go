package etcd

import "time"

// Limits for updating the address that etcd stores for this member (advertise.go).
const (
	// A member updates its peer URL in etcd when its address or TLS setting has changed. peerURLTimeout limits one
	// attempt at that update. Several attempts may be needed, because etcd silently drops the request during an
	// election or another membership change.
	peerURLTimeout  = 5 * time.Second
	peerURLAttempts = 12
)

// Timing for a member that starts with an empty directory and waits for the others (entry.go).
const (
	// A starting member polls the other members until it can bootstrap or join a cluster. The pause between two polls
	// grows from firstEntryPause to maxEntryPause.
	firstEntryPause  = 20 * time.Millisecond
	maxEntryPause    = 500 * time.Millisecond
	entryLogInterval = time.Minute
	// restartGrace is how long a starting driver waits for a silent etcd member, in case that member is just
	// restarting. After that, the driver may replace the member, or bootstrap a cluster without it. A dead driver's
	// etcd lease expires in about this time.
	restartGrace = 5 * time.Second
	// firstElectionTimeout is how long the first member of a new cluster waits for the others to follow. A poll of
	// theirs can take askTimeout, and their etcd's start and the election some seconds more.
	firstElectionTimeout = 15 * time.Second
)

// Timing of the embedded etcd's start (etcd.go).
const (
	// quorumExpectedAfter is how long a starting etcd member waits for its peers before it logs a problem. etcd
	// resends a lost request after 6 s, so a single lost request causes no false alarm.
	quorumExpectedAfter = 10 * time.Second
)

// Limits for a start that stalls after a snapshot (stalled.go).
const (
	// maxApplyGap is how far etcd's applied index may lag before etcd refuses all proposals.
	maxApplyGap        = 5000
	stallCheckInterval = 500 * time.Millisecond
)

// Limits for warning that an external etcd may fill up (external.go).
const (
	inspectEvery = 10 * time.Minute
	// An external etcd fills up if its history is never compacted. The driver warns about such an etcd once it has
	// more than longHistory revisions.
	longHistory = 10_000
	// defaultQuotaBytes is the assumed limit on the size of etcd's database. It is used if etcd does not report its
	// limit, as with releases before 3.6.
	defaultQuotaBytes = 2 << 30
)

// Timeouts for joining a running etcd cluster (join.go).
const (
	// joinTimeout bounds the whole attempt to join a cluster, and aliveTimeout bounds the wait for one member's
	// answer.
	joinTimeout  = 25 * time.Second
	aliveTimeout = 5 * time.Second
)

// Limits on HTTP requests to other etcd members (peers.go).
const (
	// askTimeout bounds one HTTP request to another member, including the dial and the TLS handshake.
	askTimeout     = 3 * time.Second
	maxAnswerBytes = 1 << 20
)
