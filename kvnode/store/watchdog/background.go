package watchdog

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/disk/stuckio"
)

// backgroundWatch shows the watchdog the work that marks no steps: flushes, compactions, snapshots and
// the copies of splits. Such work may take any time, so it counts only while the kernel shows one of its
// calls as stuck. The watchdog's loop owns it.
type backgroundWatch struct {
	detector *stuckio.Detector
	checks   int
}

// sample returns the age of the longest stuck call beyond its allowance, in checks, and names the call.
func (b *backgroundWatch) sample() (age int64, doing string) {
	wait := b.detector.Check()
	if b.checks%backgroundScanChecks == 0 {
		b.detector.Scan()
	}
	b.checks++
	if wait.Checks <= backgroundAllowanceChecks {
		return 0, ""
	}
	return wait.Checks - backgroundAllowanceChecks, fmt.Sprintf("a %s of %q", wait.Call, wait.File)
}
