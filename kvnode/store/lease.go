package store

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard"
)

func (c *Config) configureLeases() {
	if c.Boottime == nil {
		c.Boottime = boottime
	}
}

// boottime reads a monotonic clock that keeps running while the machine is suspended, so a suspend cannot extend a
// lease. The system call cannot block, so it is made without notifying Go's scheduler. Otherwise each local read
// would wake the scheduler's monitor thread.
func boottime() shard.Instant {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		invariant.NoError(errno, "read CLOCK_BOOTTIME")
	}
	return shard.Instant(t.Nano())
}

// finishReads answers reads with their results. A lease must still hold now, after the value was read (R17);
// otherwise the read falls back to ReadIndex. A read is retried later if it must wait for an expiry to be committed,
// or for memory for its reply.
func finishReads(batch []*Request) {
	s := batch[0].store
	now := shard.Instant(0)
	var late leaseExpired
	leased := 0
	for _, r := range batch {
		if r.found == expiryPending || r.reaps != nil {
			r.found = nil
			r.releaseReservation()
			r.awaitExpiry()
			continue
		}
		if r.found == reservationPending {
			r.read.View.Retain() // Keep the view for the retry, because the caller releases its own reference.
			r.awaitReservation()
			continue
		}
		if lease := r.read.Lease; lease != nil {
			leased++
			if leased == 1 {
				now = s.config.Boottime()
			}
			if !lease.Holds(now) {
				late = append(late, r)
				continue
			}
		}
		found := r.found
		r.found = nil // Free the result, because the request stays reachable as long as its batch does.
		r.respond(found)
	}
	s.metrics.read(leased-len(late), len(late))
	if len(late) > 0 {
		s.workerOf(late[0].shard()).inbox.post(late)
	}
}

// leaseExpired holds reads of one shard whose lease ended before they finished.
type leaseExpired []*Request

func (e leaseExpired) handle(w *worker) {
	for _, r := range e {
		r.found = nil
		r.releaseReservation()
		r.at = readTime{}
		r.read = shard.Read{Done: readFailed, Owner: r, Lapsed: true}
		r.replica.raft.Read(&r.read)
	}
	w.touch(e[0].replica)
}

func (e leaseExpired) abandon() {
	for _, r := range e {
		r.refuse(r.store.shuttingDown(r.shard()))
	}
}
