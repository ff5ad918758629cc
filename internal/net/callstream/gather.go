package callstream

import "runtime"

// Gather yields to the other goroutines for as long as they keep adding to the next message. The given function
// returns how much the message holds so far.
//
// A message to a store costs several system calls and a round of Raft, whatever its size. Gathering waits only for
// work that the process has to do anyway, so a lone call leaves after one yield.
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
