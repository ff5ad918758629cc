package daemon

import "time"

const (
	// defaultTimerSlack is the default of --timer-slack, which says how late Linux may wake a sleeping thread. With
	// this value, a cluster needs 0.82 times as much CPU per operation as with --timer-slack=0, as measured on
	// release 0.2 (scripts/bench-runtime timer-slack).
	defaultTimerSlack = 5 * time.Millisecond
	// maxTimerSlack is the upper limit of --timer-slack. The limit is well below a Raft tick.
	maxTimerSlack = 10 * time.Millisecond
	// maxCores is the upper limit of --cores, and equals the most cores that Linux supports. The flag needs a limit
	// because Go allocates memory for each core.
	maxCores = 8192
	// embeddedMemoryDivisor sets the default memory of a router that runs inside a store's process: a quarter of the
	// process's memory.
	embeddedMemoryDivisor = 4
)
