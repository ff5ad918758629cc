package dispatch

import (
	"sync"
	"time"
)

// writeInterval spaces out the messages that carry writes to stores (--write-interval).
//
// Under heavy load, writes share messages, Raft rounds and commits without any help. Under light load a write shares
// none of these, and costs many times as much CPU time. An interval trades latency for that CPU time. A write that
// follows an interval without writes is sent at once. Waiting writes are also sent when any other request goes to
// their store. Retries of writes and requests for the pages of watches wait in the same way.
//
// At 2,000 watched puts per second, an interval of 5 ms cut the CPU per event from 492 us to 239 us (miruload watch).
type writeInterval struct {
	length time.Duration // zero if writes never wait
	// flush sends the queued writes. It must not block.
	flush func()

	mu      sync.Mutex
	timer   *time.Timer
	running bool // an interval has begun with the last flush
	queued  bool // a write is waiting for the end of the interval
}

func newWriteInterval(length time.Duration, flush func()) *writeInterval {
	w := &writeInterval{length: length, flush: flush}
	w.timer = time.AfterFunc(time.Hour, w.end)
	w.timer.Stop()
	return w
}

// add is called after a write has been queued. It flushes at once, unless an interval is running.
func (w *writeInterval) add() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queued = true
	if !w.running {
		w.begin()
	}
}

func (w *writeInterval) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = false
	if w.queued {
		w.begin()
	}
}

func (w *writeInterval) begin() {
	w.running, w.queued = true, false
	w.timer.Reset(w.length)
	w.flush()
}
