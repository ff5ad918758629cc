// Package big loads more keys than the block caches hold and measures what that
// does: the rate of the load, of reads from disk and of a scan, how long stores
// take to serve again after all were killed at once, and memory and disk over
// time. RunReads loads faster, in key order, and measures only the reads. FullStudy
// measures steady overwrites of a single store, beside Kvrocks.
//
// It starts the cluster that it measures. One goroutine watches the processes
// and their directories as long as it lives; the phases follow each other.
package big
