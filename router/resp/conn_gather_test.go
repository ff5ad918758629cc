package resp

import (
	"testing"
	"time"
)

func TestOnlyABatchOfManyWideJobsEarnsAPause(t *testing.T) {
	for _, c := range []struct {
		wide       int
		took, want time.Duration
	}{
		{minGatheredJobs - 1, time.Second, 0},
		{minGatheredJobs, 16 * time.Millisecond, 2 * time.Millisecond},
		{minGatheredJobs, time.Second, maxGatherPause},
	} {
		if got := pauseAfter(c.wide, c.took); got != c.want {
			t.Errorf("%d jobs in %v earn %v, want %v", c.wide, c.took, got, c.want)
		}
	}
}
