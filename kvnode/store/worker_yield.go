package store

import "time"

// yielder lets other goroutines run before a worker's turn. They can then post their requests to the worker's inbox,
// so that one turn handles a larger batch. With 64 callers, that saves about a tenth of the CPU of a put.
//
// A goroutine that yields waits behind all others that are ready to run. In an overloaded process, this wait can take
// hundreds of milliseconds. Raft's heartbeats would then leave late, and the followers would elect other leaders. So
// after one slow yield, the worker stops yielding until yieldPause has passed.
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
