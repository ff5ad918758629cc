package callstream

import "runtime"

// Gather lets the runnable goroutines add to the next message, for as long as they do. waiting
// counts what it holds so far.
//
// A message to a store costs several system calls and a round of Raft, whatever its size. Gathering
// waits only for work that the process has to do anyway, so a lone call leaves after one yield.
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
