// Package iowait raises GOMAXPROCS while calls of the storage engine wait for the disk. This helps because each
// waiting call occupies a Go processor. When the waits end, the package lowers GOMAXPROCS again. Keeping the extra
// processors would cost up to a quarter more CPU.
//
// Disks are fastest with many concurrent reads, but one processor per core allows only one disk read per core. So
// while reads wait, the store gets more processors, and spreads the reads over more goroutines. On a slow disk that
// doubles the gets per second (scripts/bench-runtime read-boost).
//
// Syncs matter on a store with one core. A sync would occupy the only processor, and the store could neither apply
// entries nor serve reads. With syncs of 2 ms, one more processor halves the latency of a get while other keys are
// being written (miruload durability --only zones).
//
// This package only improves speed. Detecting a hung or failed disk is the task of package store.
package iowait
