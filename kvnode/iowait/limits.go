package iowait

import "time"

const (
	// DiskReads is the target number of concurrent disk reads.
	DiskReads = 16
	// One in sampleReadEvery reads and one in sampleSyncEvery syncs is sampled.
	sampleReadEvery, sampleSyncEvery = 128, 16
	// Detector.slow is set when more than manyWaits of 1,000 calls wait for the disk, and cleared when fewer than
	// fewWaits do.
	manyWaits, fewWaits = 200, 20
	// These are the shortest waits that count as slow, for a read and for a sync. A fast disk needs less time.
	longReadWait, longSyncWait = 200 * time.Microsecond, time.Millisecond
	// minSwitchInterval spaces changes of GOMAXPROCS, which stop the world.
	minSwitchInterval = time.Second
)
