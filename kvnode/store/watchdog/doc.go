// Package watchdog detects that a store's disk is slow or hangs (R50). What the store then does, such as giving up
// its leaderships, is in kvnode/store/eligibility.go.
//
// Raft cannot detect this: a leader whose applier waits for the disk still sends heartbeats. So each loop that uses
// the disk registers a Step and marks there when each piece of work begins and ends. The watchdog checks at short
// intervals, and counts how often it sees the same piece still running. It counts checks and not time, so a process
// that was paused does not blame its disk. Work that cannot mark its steps is watched through the kernel
// (background.go).
//
// The watchdog publishes two ratings of the disk as good, slow or hung, which evidence.go derives with the thresholds
// of limits.go:
//
//   - The verdict, on which this store acts. It needs seconds of evidence.
//   - The warning, which heartbeats carry to the other stores. It needs far less, and lasts longer.
//
// A store gives up a leadership only if the other store's warning shows a healthier disk than its own verdict. If all
// disks suffer alike, or all stores lack CPU, every warning begins before the first verdict and ends after the last,
// and no leader moves.
//
// The watchdog has its own goroutine, takes no lock and writes no log, because a shared goroutine, a lock or a log
// may wait for the disk. The package must not import kvnode/store.
package watchdog
