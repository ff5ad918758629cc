// Package backoff has the formula for the wait before a retry. It holds no state, and takes its random
// numbers from the caller, so that the simulator can repeat them.
package backoff

import "time"

// Delay returns the wait before the next retry, given the number of earlier waits. The mean wait starts at "first",
// and doubles with each retry up to "longest". The actual wait varies randomly by up to half of the mean, so that
// callers that failed together do not retry together.
func Delay(first, longest time.Duration, earlier int, random uint64) time.Duration {
	mean := min(longest, first<<min(earlier, 16))
	return mean/2 + time.Duration(random%uint64(mean))
}
