package exporter

import "time"

const (
	// readWindow is how many scanned keys are held in memory at a time. The collections among these keys are read
	// concurrently.
	readWindow = 16
	// dumpAttempts is the maximum number of attempts to read one collection. An attempt fails if a client writes to
	// the collection during the read.
	dumpAttempts = 3
	// batchBytes is the size at which a pipeline of commands is sent to the target. An argument counts as its length
	// plus argumentBytes, which is about the memory overhead of one element in Redis.
	batchBytes    = 1 << 20
	argumentBytes = 64
	// memoryFactor estimates how much memory the target Redis needs for a batch, as a multiple of the batch's size.
	// It allows for the input buffer and allocator overhead. The export uses it to predict whether a batch would make
	// Redis evict keys.
	memoryFactor = 4
	// scanCount is about how many keys of the target one SCAN looks at.
	scanCount = 1000
	// compareInflight bounds the concurrent requests to the cluster while kept keys are compared.
	compareInflight = 256
	// clockTolerance is how far the clocks of the target and the cluster may be from this machine's.
	clockTolerance = 5 * time.Second
	// maxExamples is the maximum number of key names that are shown when keys have changed during the export.
	maxExamples = 3
	// oldestRedis is the oldest major release of Redis that an export accepts. Earlier releases cannot set a stream's
	// metadata, such as entries-added.
	oldestRedis = 7
)

const (
	// temporaryPrefix is the prefix of the temporary keys, which exist in the target only while an export runs.
	temporaryPrefix = "__miructl-export__:"
	// ownerKey is a key in a database of the target. Its value identifies the export that is writing to that
	// database.
	ownerKey = temporaryPrefix + "owner"
)
