// Package watchdog detects that a store's disk is slow or hangs (R50). What the store then does, such as giving up
// its leaderships, is in kvnode/store/eligibility.go.
//
// Raft cannot detect a hung disk: a leader whose applier waits for the disk still sends heartbeats. So each loop that
// uses the disk registers a Step and marks there when each piece of work begins and ends. The watchdog checks at
// short intervals, and counts how often it sees the same piece still running. It counts checks and not time, so a
// process that was paused does not blame its disk. Work that cannot mark its steps is watched through the kernel
// (background.go). The kernel also shows when a late step only computes or lacks a core, and that time does not count (cpu.go).
//
// The watchdog rates the disk as good, slow or hung (evidence.go). It keeps two such ratings:
//
//   - The verdict guides this store's own decisions. It turns bad only after seconds of trouble.
//   - The warning is sent to the other stores in heartbeats. It turns bad much sooner, and stays bad longer.
//
// Store A hands a leadership to store B only if B's warning is better than A's verdict. So no leader moves if all
// disks suffer alike, or all stores lack CPU. In those cases, all warnings are bad for as long as any verdict is.
//
// The watchdog must never wait for the disk. So it has its own goroutine, takes no lock and writes no log. The
// package must not import kvnode/store.
package watchdog
