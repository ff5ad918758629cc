package feed

const (
	// maxPageWaitMs bounds how long a watch's request for a page of changes waits if there is no new change.
	maxPageWaitMs = 30_000
	// maxWaitingPages bounds the requests that wait for changes on a store. A router has one such request for each
	// shard that it watches.
	maxWaitingPages = 16 << 10
	// A parked page is answered, although it is empty, when the shard has recorded maxSkippedBytes of other changes, or
	// 1/skippedShare of what it may keep. Otherwise the router's position would be trimmed before it learns a newer one.
	maxSkippedBytes = 1 << 20
	skippedShare    = 4
	// placeholderMs is how long a placeholder waits for its cursor's next request. It exceeds any usual round trip.
	placeholderMs = 1000
	// reviewTicks is the interval, one second, at which a worker measures its shards' change histories. At the same
	// interval, it turns off the recording of changes in shards that no longer need it.
	reviewTicks = 20
	// maxStoreBytes bounds the total size of the histories of changes in all shards that a store leads.
	maxStoreBytes = 1 << 30
	// trimSlack keeps a shard's history of changes from being trimmed too often, by leaving a margin of 1/trimSlack
	// of each limit. For example, with an age limit of 16 minutes, trimming starts when the oldest change is 17
	// minutes old. A history that exceeds a size limit of 16 MiB is trimmed to 15 MiB.
	trimSlack = 16
)
