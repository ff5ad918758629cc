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

// boottime returns the time on the monotonic clock for read leases. This clock keeps running while the machine is
// suspended, so a suspend cannot extend a lease.
//
// The function uses RawSyscall, because Syscall would wake the Go scheduler's monitor thread for each LocalRead.
// RawSyscall is safe here, since reading the clock cannot block.
func boottime() shard.Instant {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		invariant.NoError(errno, "read CLOCK_BOOTTIME")
	}
	return shard.Instant(t.Nano())
}

// finishReads sends the response of each read in the batch. In three cases, it has the read retried instead:
//
//   - The read relied on a lease, and that lease has ended by now (R17). The retry uses ReadIndex.
//   - There is no memory for the reply.
//   - The read found data that has just expired. The expiry must first be committed to the log.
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
		// Clear r.found, so that the response can be garbage collected once it is sent. The Request may live much
		// longer, because the requests that arrived together are freed together.
		r.found = nil
		r.respond(found)
	}
	s.metrics.read(leased-len(late), len(late))
	if len(late) > 0 {
		s.workerOf(late[0].shard()).inbox.post(late)
	}
}

// leaseExpired is an event that lists reads of one shard whose read lease ended before they finished. The worker
// discards their results, and runs them again with ReadIndex.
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
