package callstream

import "runtime"

// Gather delays the sending of a message briefly, so that more calls can join it. It yields to other goroutines while
// they keep adding calls, at most maxYields times. The function "waiting" returns how much is queued for the message.
//
// Batching pays, because a message to a store costs several system calls and a Raft round, whatever its size. Gather
// uses no timer, so it waits only while other goroutines have work to do. A lone call is sent after one yield.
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
