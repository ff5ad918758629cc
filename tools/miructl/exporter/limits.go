package exporter

import "time"

const (
	// readWindow is how many scanned keys are in memory, so that their collections are read concurrently.
	readWindow = 16
	// dumpAttempts bounds the reads of a collection that is written meanwhile.
	dumpAttempts = 3
	// batchBytes is the size at which a pipeline is sent. Each argument counts argumentBytes more, which is
	// about what Redis spends on an element.
	batchBytes    = 1 << 20
	argumentBytes = 64
	// memoryFactor is a safety margin for a target that evicts keys: its free memory must be this many times the size
	// of a batch. The margin covers the target's input buffer and allocator overhead.
	memoryFactor = 4
	// scanCount is about how many keys of the target one SCAN looks at.
	scanCount = 1000
	// clockTolerance is how far the clocks of the target and the cluster may be from this machine's.
	clockTolerance = 5 * time.Second
	// maxExamples is how many of the changed keys are named.
	maxExamples = 3
	// oldestRedis is the first major release that can set the counters of a stream.
	oldestRedis = 7
)

const (
	// temporaryPrefix begins the keys that an export has in the target only while it runs.
	temporaryPrefix = "__miructl-export__:"
	// ownerKey names the export that writes to a database.
	ownerKey = temporaryPrefix + "owner"
)
