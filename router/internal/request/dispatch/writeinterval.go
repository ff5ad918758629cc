package dispatch

import (
	"sync"
	"time"
)

// writeInterval enforces a minimum time between the messages that carry writes to stores (--write-interval). It adds
// latency to save CPU time.
//
// Under heavy load, writes share messages, Raft rounds and commits anyway. Under light load each write travels alone,
// and costs many times as much CPU time, unless it waits for other writes.
//
// A write is sent at once if the last interval had no writes. Waiting writes are also sent early when any other
// request goes to their store. The interval applies to retried writes too, and to the requests that fetch changes for
// watches.
//
// At 2,000 watched puts per second, an interval of 5 ms cut the CPU per event from 492 us to 239 us (miruload watch).
type writeInterval struct {
	length time.Duration // the minimum time between two messages with writes; zero turns the delay off
	// flush sends the queued writes. It must not block.
	flush func()

	mu      sync.Mutex
	timer   *time.Timer
	running bool // writes were sent less than one interval ago, so new writes must wait
	queued  bool // a write is waiting for the end of the interval
}

func newWriteInterval(length time.Duration, flush func()) *writeInterval {
	w := &writeInterval{length: length, flush: flush}
	w.timer = time.AfterFunc(time.Hour, w.end)
	w.timer.Stop()
	return w
}

// add is called after a write has been queued. It sends the write at once, unless the previous flush was less than
// --write-interval ago.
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
