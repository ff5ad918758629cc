package events

import "time"

// Bounds of the list (log.go).
const (
	maxEvents = 500
	// maxAge is how long an event is listed after its end.
	maxAge = 7 * 24 * time.Hour
	// mergeWindow is how long after its end an event continues if its cause returns.
	mergeWindow = 10 * time.Minute
	// maxPerTopic is how many events of one topic can continue at a time. Further subjects share one more event.
	maxPerTopic  = 16
	maxTextRunes = 400
)

// topicWords is how many words of its text give the topic of a health entry that has no kind (health.go).
const topicWords = 3

// Limits on saving and loading (storage.go).
const (
	// repeatSaveInterval is the shortest time between two writes of an event that repeats.
	repeatSaveInterval = 15 * time.Second
	// maxPuts and maxDeletes together stay within the 128 operations of an etcd transaction.
	maxPuts    = 32
	maxDeletes = 64
	// inheritedGrace is how long a new leader waits for an unfinished event to show again. It covers the wait for the
	// stores' first reports, and the time for which a condition must last before health reports it.
	inheritedGrace = 30 * time.Second
)
