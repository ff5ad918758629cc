package backoff

import (
	"testing"
	"time"
)

func TestTheMeanDoublesUpToItsBound(t *testing.T) {
	for earlier, meanMs := range map[int]int{0: 2, 1: 4, 5: 64, 6: 100, 1 << 30: 100} {
		mean := time.Duration(meanMs) * time.Millisecond
		least := Delay(2*time.Millisecond, 100*time.Millisecond, earlier, 0)
		most := Delay(2*time.Millisecond, 100*time.Millisecond, earlier, uint64(mean-1))
		if least != mean/2 || most != mean*3/2-1 {
			t.Errorf("after %d waits: %v to %v, want a mean of %v", earlier, least, most, mean)
		}
	}
}
