package waittest

import (
	"testing"
	"time"
	"unsafe"
)

// StepWallClock returns what time.Now would have returned instead of "now", had the wall clock been stepped by whole
// seconds. The monotonic reading stays the same. Package time offers no way to build such a value.
func StepWallClock(t testing.TB, now time.Time, by time.Duration) time.Time {
	t.Helper()
	const nanosecondBits = 30 // the first word of a Time has the seconds above these bits
	stepped := now
	*(*int64)(unsafe.Pointer(&stepped)) += int64(by/time.Second) << nanosecondBits
	if stepped.Sub(now) != 0 || stepped.Round(0).Sub(now) != by {
		t.Fatalf("cannot step %v by %v: it has no monotonic reading, or the layout of time.Time has changed", now, by)
	}
	return stepped
}
