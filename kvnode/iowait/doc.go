// Package iowait raises GOMAXPROCS while calls of the storage engine wait for the disk, because such a call
// holds a Go processor. It lowers the number again when the waits end: the extra processors would then cost up
// to a quarter more CPU.
//
// With one processor per core, only one disk read per core is under way, but disks need deep queues. So while
// reads wait, the store gets more processors and each reader takes a smaller batch. On a slow disk that doubles
// the gets per second (scripts/bench-runtime read-boost).
//
// A sync would keep a store with one core from applying and reading. With syncs of 2 ms, one more processor
// halves the latency of a get beside writers of other keys (miruload durability --only zones).
//
// The package only concerns speed. Package store detects a disk that hangs or fails.
package iowait
