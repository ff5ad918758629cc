package feed

const (
	// maxPageWaitMs bounds how long a request for a page waits for the next change.
	maxPageWaitMs = 30_000
	// maxWaitingPages bounds the requests that wait for changes on a store. A router has one such request for each
	// shard that it watches.
	maxWaitingPages = 16 << 10
	// reviewTicks is the interval, one second, at which a worker checks its shards' histories of changes.
	reviewTicks = 20
	// maxStoreBytes bounds the total size of the histories of changes in all shards that a store leads.
	maxStoreBytes = 1 << 30
	// trimSlack makes trims rare. A history may exceed its maximum age by 1/trimSlack before it is trimmed. A trim by
	// size leaves the history 1/trimSlack below its maximum size.
	trimSlack = 16
)
