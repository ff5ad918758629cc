package dispatch

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestWritesLeaveOncePerIntervalAndAtOnceAfterAQuietOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		began, flushes := time.Now(), make(chan int64, 10)
		w := newWriteInterval(10*time.Millisecond, func() { flushes <- time.Since(began).Milliseconds() })
		for _, ms := range []int{0, 3, 9, 12, 45} {
			time.Sleep(time.Until(began.Add(time.Duration(ms) * time.Millisecond))) // of virtual time
			w.add()
		}
		time.Sleep(time.Second) // of virtual time
		var got []int64
		for len(flushes) > 0 {
			got = append(got, <-flushes)
		}
		if want := []int64{0, 10, 20, 45}; !slices.Equal(got, want) {
			t.Errorf("flushes at %v ms, want %v", got, want)
		}
	})
}
