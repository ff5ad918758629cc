// Package backoff has the formula for the wait before a retry. It holds no state, and takes its random
// numbers from the caller, so that the simulator can repeat them.
package backoff

import "time"

// Delay returns the wait before the next retry. The argument earlier counts the waits so far. The mean wait starts at
// the argument first and doubles with each retry, up to the argument longest. The wait varies by up to half of the
// mean, so that callers that have failed together spread out.
func Delay(first, longest time.Duration, earlier int, random uint64) time.Duration {
	mean := min(longest, first<<min(earlier, 16))
	return mean/2 + time.Duration(random%uint64(mean))
}
