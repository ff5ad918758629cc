// Package big measures a cluster with more data than RocksDB's block caches hold. It has three entry points:
//   - Study measures writing the keys, a restart after all stores were killed at once, reads from disk, and a scan.
//     Meanwhile a goroutine samples the memory and the disk use.
//   - RunReads writes the keys in key order, which is faster, and measures only reads.
//   - FullStudy measures steady overwrites on a single store, and compares them with Kvrocks.
//
// The package starts the clusters that it measures.
package big
