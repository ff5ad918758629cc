package iowait

import "time"

const (
	// DiskReads is how many reads a store tries to run at once while its disk is slow.
	DiskReads = 16
	// A Detector measures the disk wait of only one read in sampleReadEvery, and of one sync in sampleSyncEvery.
	sampleReadEvery, sampleSyncEvery = 128, 16
	// GOMAXPROCS is raised when more than manyWaits of 1,000 calls wait for the disk. It is lowered again when fewer
	// than fewWaits do.
	manyWaits, fewWaits = 200, 20
	// A read or a sync counts as waiting for the disk if it blocks for at least this long. A fast disk stays below
	// these times.
	longReadWait, longSyncWait = 200 * time.Microsecond, time.Millisecond
	// minSwitchInterval is the shortest time between two changes of GOMAXPROCS, because each change pauses all
	// goroutines.
	minSwitchInterval = time.Second
)
