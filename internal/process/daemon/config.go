package daemon

import "time"

const (
	// defaultTimerSlack is the default of --timer-slack. With this value, a cluster needs 0.82 times as much CPU per
	// operation as with --timer-slack=0, as measured on release 0.2 (scripts/bench-runtime timer-slack).
	defaultTimerSlack = 5 * time.Millisecond
	// maxTimerSlack is the upper limit of --timer-slack. It is well below a Raft tick.
	maxTimerSlack = 10 * time.Millisecond
	// maxCores is the largest number of cores that Linux supports. A limit is needed because Go allocates memory for
	// each core.
	maxCores = 8192
	// embeddedMemoryDivisor gives a router a quarter of the memory that it shares with a store.
	embeddedMemoryDivisor = 4
)
