package exporter

import "time"

const (
	// readWindow is how many scanned keys are held in memory at a time. The collections among these keys are read
	// concurrently.
	readWindow = 16
	// dumpAttempts bounds how often the export tries to read a collection that changes during each read.
	dumpAttempts = 3
	// batchBytes is the size at which a pipeline of commands is sent to the target. An argument counts as its length
	// plus argumentBytes, which is about the memory overhead of one element in Redis.
	batchBytes    = 1 << 20
	argumentBytes = 64
	// memoryFactor is a safety margin for a target that evicts keys: its free memory must be this many times the size
	// of a batch. The margin covers the target's input buffer and allocator overhead.
	memoryFactor = 4
	// scanCount is about how many keys of the target one SCAN looks at.
	scanCount = 1000
	// clockTolerance is how far the clocks of the target and the cluster may be from this machine's.
	clockTolerance = 5 * time.Second
	// maxExamples is how many keys the output names as examples, among the keys that have changed during the export.
	maxExamples = 3
	// oldestRedis is the oldest major release of Redis that an export accepts. Earlier releases cannot set the
	// counters of a stream.
	oldestRedis = 7
)

const (
	// temporaryPrefix is the prefix of the temporary keys, which exist in the target only while an export runs.
	temporaryPrefix = "__miructl-export__:"
	// ownerKey is a key in a database of the target. Its value identifies the export that is writing to that
	// database.
	ownerKey = temporaryPrefix + "owner"
)
