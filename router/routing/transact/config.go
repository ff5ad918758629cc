package transact

import (
	"cmp"
	"time"
)

// Config configures a Coordinator. Safety depends on none of its durations.
type Config struct {
	// Limit is the timeout of one attempt to commit a cross-shard transaction (X1). It also applies to each request
	// that cleans up after an attempt. The default is 5 s.
	Limit time.Duration
	// FirstPause is the wait after the first abort. It doubles with each further abort, up to MaxPause. Default
	// 1 ms and 50 ms.
	FirstPause, MaxPause time.Duration
	// ResolveAfter is the age at which a transaction's lock counts as abandoned. A router that runs into an older
	// lock tries to release it (X7). The default is 500 ms.
	ResolveAfter time.Duration
	// Random is the source of attempt IDs and of the jitter in pauses. It is required. If the Coordinator is used
	// concurrently, Random must be safe for concurrent use.
	Random func() uint64
}

func (c Config) withDefaults() Config {
	c.Limit = cmp.Or(c.Limit, 5*time.Second)
	c.FirstPause = cmp.Or(c.FirstPause, time.Millisecond)
	c.MaxPause = cmp.Or(c.MaxPause, 50*time.Millisecond)
	c.ResolveAfter = cmp.Or(c.ResolveAfter, 500*time.Millisecond)
	return c
}

// Limits of the cross-shard commit protocol in attempt.go.
const (
	// maxBackgroundBytes is the size of the largest transaction whose commit may finish in the background. In that
	// mode, stores delay their last responses to save a disk sync. The router holds the transaction's memory during
	// the delay, so a larger transaction could starve other requests of memory.
	maxBackgroundBytes = 64 << 10
	// maxRangePause bounds the mean pause of a transaction with ranges. It must come back within the 500 ms for which
	// a store keeps its turn (X40).
	maxRangePause = 200 * time.Millisecond
)

// Limits of the lines in lines.go.
const (
	maxLines = 1024
	// lineLingers is how long an empty line stays. Transactions that share their steps all end at once, and would
	// otherwise have to meet at a lock again.
	lineLingers = time.Second
	// A transaction stops waiting when 1/lastShare of its time is left.
	lastShare = 10
)

// Limits of the wide transactions in wide.go.
const (
	// wideTimes multiplies Config.Limit for a wide attempt. The product must stay well below command.MaxTxnAhead.
	wideTimes = 3
	// maxPreparingBytes is the size of unanswered parts beyond which a wide attempt sends no further one. All at once
	// could exceed a store's budget for requests in every attempt.
	maxPreparingBytes = 4 << 20
)

// Limits of the read-only transactions in read.go.
const (
	// maxReads is how many times a read-only transaction tries to read without locks. After that it takes locks,
	// because concurrent writes could make every try fail.
	maxReads = 2
	// A read-only transaction divides the size limit of its response equally among its shards. minFetchBytes is the
	// smallest share that a shard gets.
	minFetchBytes = 64 << 10
)

// flushPrepareShare is the share of an attempt's time that each round of TxnPrepare of a [Flush] may take.
const flushPrepareShare = 4
