// Package backoff computes how long to wait before a retry. It holds no state. The caller supplies the random
// numbers, so that simulations are reproducible.
package backoff

import "time"

// Delay returns how long to wait before the next retry. The arguments are the initial mean wait, the maximum mean
// wait, the number of waits so far, and a random number.
//
// The mean doubles with each retry. The result lies between 0.5 and 1.5 times the mean, so that callers that failed
// together do not retry together.
func Delay(first, longest time.Duration, earlier int, random uint64) time.Duration {
	mean := min(longest, first<<min(earlier, 16))
	return mean/2 + time.Duration(random%uint64(mean))
}
