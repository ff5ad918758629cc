// Package big loads more keys than the block caches hold. It measures the rates of loading, of reads from disk and of
// a scan. It also measures how long the stores take to serve again after all were killed at once, and memory and disk
// use over time. RunReads loads faster, in key order, and measures only the reads. FullStudy measures steady
// overwrites of a single store, and compares them with Kvrocks.
//
// The package starts the cluster that it measures. The phases run one after the other, while one goroutine samples
// the processes and their directories.
package big
