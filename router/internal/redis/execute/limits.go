package execute

const (
	// maxQueuedRuns ends the job of a queued transaction. It is well above what a job needs against
	// others that respect its claim (X18).
	maxQueuedRuns = 8
	// A command returns from the queue to the stores only while more than 1/lastTryShare of its time is
	// left. Later, the outcome would often be unknown.
	lastTryShare = 10
	// maxInFlight bounds the requests of a command that runs per key.
	maxInFlight = 256
)
