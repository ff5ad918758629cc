package callstream

import "runtime"

// Gather delays a message briefly, so that more calls can join it. It yields to other goroutines until the message
// stops growing, or until it has yielded maxYields times. The callback returns how much is queued for the message.
//
// Batching pays, because even a small message to a store costs several system calls and a Raft round. Gather uses no
// timer, so a lone call is sent after one yield.
func Gather(waiting func() int) {
	before := waiting()
	for range maxYields {
		runtime.Gosched()
		after := waiting()
		if after == before {
			return
		}
		before = after
	}
}
