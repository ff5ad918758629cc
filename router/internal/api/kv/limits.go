package kv

import "time"

const (
	// maxCutTime bounds how long CreateCut keeps trying to take a cut. It is long enough to wait out an election or a
	// split. It also covers several attempts and the mandatory pauses between them.
	maxCutTime = 30 * time.Second
	// renewPinsEvery is how often the router tells stores to keep the pins that a client is reading. A pin is a
	// snapshot of one shard. A store drops a pin after four such intervals without a read or a renewal (B5).
	renewPinsEvery = 30 * time.Second
	// renewSnapshotsEvery is the same for a client's snapshot. A store keeps that for 35 s: the 30 s that applications
	// may rely on, this interval, and the 2 s between a client's renewals (B33).
	renewSnapshotsEvery = 3 * time.Second
	// retryStateEvery is how often a scan asks for a snapshot while the stores have no room for it.
	retryStateEvery = 200 * time.Millisecond
	// maxStateAttempts is how many snapshots a scan may lose before its first response.
	maxStateAttempts = 3
)

// LongSendTimeout replaces the listener's timeout for a scan that cannot resume later: that of a cut, of a snapshot, or of
// a watch's state. The buffers hold thousands of records, so a client that reads steadily can accept no message for minutes.
const LongSendTimeout = 5 * time.Minute

// maxRenewedCuts bounds the cuts that [renewals] remembers. Beyond it, they are renewed more often.
const maxRenewedCuts = 1 << 14

// answerBytes is the memory of one key's answer or refusal, without a value, while a BatchGet waits for its other keys.
const answerBytes = 320
