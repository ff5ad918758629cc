package store

import "time"

// yielder lets other goroutines run before a worker's turn, so that one turn serves all that are about to post to
// the inbox. With 64 callers, that saves about a tenth of the CPU of a put.
//
// A goroutine that yields waits behind all others that are ready to run. In an overloaded process that can take
// hundreds of milliseconds. Raft's heartbeats would then leave late, and the followers would elect other leaders. So
// after one slow yield, the worker does not yield for the duration yieldPause.
type yielder struct {
	gosched     func()        // gosched is runtime.Gosched, except in tests.
	slow        time.Duration // A yield that takes at least this long counts as slow.
	pausedUntil time.Time
}

func (y *yielder) yield() {
	began := time.Now()
	if began.Before(y.pausedUntil) {
		return
	}
	y.gosched()
	if took := time.Since(began); took >= y.slow {
		y.pausedUntil = began.Add(took + yieldPause)
	}
}
